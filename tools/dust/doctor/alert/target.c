#include "tools/dust/doctor/alert/target.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "tools/dust/cli/archive_library.h"
#include "tools/dust/cli/config_file.h"
#include "tools/dust/cli/short_command.h"
#include "tools/dust/cli/stop.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/text.h"
#include "vfs/util/clock.h"
#include "vfs/util/text_match.h"

#define EXAMPLE "https://ntfy.sh/TOPIC"
#define STOP_GRACE_MS 2000U /* a delivery that is cut off may be made twice */
#define OWN_VARIABLES 5

static const struct {
    const char *name, *heading;
    const char *priority, *tag; /* for ntfy, which shows the tag as a picture */
} kinds[ALERT_KINDS] = {
    [ALERT_PROBLEM] = {"alert", "Alert", "X-Priority: 4", "X-Tags: warning"},
    [ALERT_ALL_CLEAR] = {"all-clear", "All clear", "X-Priority: 3", "X-Tags: white_check_mark"},
    [ALERT_FAILOVER] = {"failover", "Failover", "X-Priority: 3", "X-Tags: arrow_right"},
    [ALERT_TEST] = {"test", "Test", "X-Priority: 3", "X-Tags: bell"},
};

static struct {
    const char *url; /* NULL: it is a command */
    const struct http_client_functions *http;
    char origin[URL_ORIGIN_SIZE];
    const char *argv[SHORT_COMMAND_WORDS + 1];
} chosen;

struct letter {
    enum alert_kind kind;
    const char *application, *text;
    char title[200];
    char whole[ALERT_TEXT_SIZE + 400];
};

static bool is_cancelled(const void *unused)
{
    (void)unused;
    return stop_requested() != 0 && clock_ms() - stop_requested_ms() > STOP_GRACE_MS;
}

/* ---- a URL ---- */

static void print_field(FILE *out, const char *name, const char *value)
{
    fprintf(out, "%s\"%s\": ", ftell(out) == 0 ? "{" : ", ", name);
    text_print_json(out, value, (int)strlen(value));
}

/* Mattermost has no way to turn markup and mentions off, but a block of code has none in either chat. A backtick could end the block,
 * and Slack reads its three special characters even there. The caller frees the result. */
static char *chat_text(const char *whole)
{
    sqlite3_str *out = sqlite3_str_new(NULL);

    sqlite3_str_appendall(out, "```\n");
    for (const char *c = whole; *c != '\0'; c++) {
        const char *other = *c == '&' ? "&amp;" : *c == '<' ? "&lt;" : *c == '>' ? "&gt;" : *c == '`' ? "'" : NULL;

        sqlite3_str_append(out, other != NULL ? other : c, other != NULL ? (int)strlen(other) : 1);
    }
    sqlite3_str_appendall(out, "```");
    return sqlite3_str_finish(out);
}

/* The caller frees the result. NULL: out of memory. */
static char *make_body(const struct letter *l)
{
    char *body = NULL, *chat = chat_text(l->whole);
    size_t size;
    FILE *out = chat != NULL ? open_memstream(&body, &size) : NULL;

    if (out != NULL) {
        print_field(out, "text", chat);
        print_field(out, "title", l->title);
        print_field(out, "message", l->text);
        print_field(out, "kind", kinds[l->kind].name);
        print_field(out, "application", l->application);
        print_field(out, "machine", alert_machine());
        fputc('}', out);
        fclose(out);
    }
    sqlite3_free(chat);
    return body;
}

static int read_body(const void *body, uint64_t offset, void *out, size_t len, struct err *e)
{
    (void)e;
    memcpy(out, (const char *)body + offset, len);
    return DUST_OK;
}

static bool post(const struct letter *l, char why[ERR_TEXT_MAX])
{
    const char *const headers[] = {
        "X-Title: {{.title}}", "X-Message: {{.message}}", kinds[l->kind].priority, kinds[l->kind].tag, NULL};
    struct http_client *client = NULL;
    char *body = make_body(l);
    uint32_t cause;
    struct err e;
    int rv = body != NULL ? chosen.http->open(chosen.url, &client, &e) : out_of_memory(&e);

    if (rv == DUST_OK) {
        const struct http_client_request request = {.size = strlen(body),
            .timeout_ms = ALERT_DELIVERY_MS,
            .read = read_body,
            .is_cancelled = is_cancelled,
            .user = body,
            .header = "X-Template: yes",
            .more_headers = headers,
            .cause = &cause};

        rv = chosen.http->send(client, &request, &e);
    }
    if (rv != DUST_OK) {
        sqlite3_snprintf(ERR_TEXT_MAX, why, "%s: %s", chosen.origin, e.text);
    }
    chosen.http->close(client);
    free(body);
    return rv == DUST_OK;
}

/* ---- a command ---- */

/* The caller frees the list and its first OWN_VARIABLES entries. NULL: out of memory. */
static char **make_environment(const struct letter *l)
{
    size_t n = 0, kept = OWN_VARIABLES;
    char **list;

    while (environ[n] != NULL) {
        n++;
    }
    list = (char **)calloc(OWN_VARIABLES + n + 1, sizeof *list);
    if (list == NULL) {
        return NULL;
    }
    list[0] = sqlite3_mprintf("ALERT_KIND=%s", kinds[l->kind].name);
    list[1] = sqlite3_mprintf("ALERT_APPLICATION=%s", l->application);
    list[2] = sqlite3_mprintf("ALERT_MACHINE=%s", alert_machine());
    list[3] = sqlite3_mprintf("ALERT_TITLE=%s", l->title);
    list[4] = sqlite3_mprintf("ALERT_TEXT=%s", l->text);

    /* A command that asks the doctor must not become a watcher itself. */
    for (size_t i = 0; i < n; i++) {
        bool is_left_out = strncmp(environ[i], "DUST_ALERT=", strlen("DUST_ALERT=")) == 0 ||
                           strncmp(environ[i], "LIBDUST_ALERT_", strlen("LIBDUST_ALERT_")) == 0;

        for (size_t k = 0; k < OWN_VARIABLES && list[k] != NULL; k++) {
            is_left_out |= strncmp(environ[i], list[k], strcspn(list[k], "=") + 1) == 0;
        }
        if (!is_left_out) {
            list[kept++] = environ[i];
        }
    }
    return list;
}

static bool run(const struct letter *l, char why[ERR_TEXT_MAX])
{
    char output[160], **environment = make_environment(l);
    const struct short_command command = {.argv = chosen.argv,
        .environment = (const char *const *)environment,
        .input = l->whole,
        .timeout_ms = ALERT_DELIVERY_MS,
        .is_cancelled = is_cancelled,
        .output = output,
        .output_size = sizeof output};
    bool ok = environment != NULL;

    for (size_t i = 0; ok && i < OWN_VARIABLES; i++) {
        ok = environment[i] != NULL;
    }
    snprintf(why, ERR_TEXT_MAX, "out of memory");
    ok = ok && short_command_run(&command, why, ERR_TEXT_MAX);
    for (size_t i = 0; environment != NULL && i < OWN_VARIABLES; i++) {
        sqlite3_free(environment[i]);
    }
    free((void *)environment);
    return ok;
}

/* ---- either ---- */

const char *alert_machine(void)
{
    static struct utsname names;

    return uname(&names) == 0 ? names.nodename : "unknown";
}

const char *alert_kind_name(enum alert_kind kind)
{
    return kinds[kind].name;
}

const char *alert_application(const struct request *r)
{
    static char path[REAL_PATH_SIZE], stem[NAME_MAX + 1];
    const char *name = r->config != NULL ? r->config : real_path(r->args[0], path);
    const char *slash = strrchr(name, '/');

    name = slash != NULL ? slash + 1 : name;
    snprintf(stem, sizeof stem, "%.*s",
        (int)(strlen(name) - (ends_with(name, CONFIG_SUFFIX) ? strlen(CONFIG_SUFFIX) : 0)), name);
    return stem;
}

bool alert_deliver(const char *application, enum alert_kind kind, const char *text, char why[ERR_TEXT_MAX])
{
    struct letter l = {.kind = kind, .application = application, .text = text};

    snprintf(l.title, sizeof l.title, "%s for %.100s, from %.64s", kinds[kind].heading, application, alert_machine());
    snprintf(l.whole, sizeof l.whole, "%s: %s\n", l.title, text);
    return chosen.url != NULL ? post(&l, why) : run(&l, why);
}

/* A shell would repeat such a URL in its error, with the secret in it. */
static bool is_url_without_scheme(const char *target)
{
    size_t host = strcspn(target, "/");

    return strchr(target, ' ') == NULL && target[0] != '.' && target[host] == '/' &&
           memchr(target, '.', host) != NULL && access(target, X_OK) != 0;
}

int alert_check_target(const char *target)
{
    const struct archive_module *module;
    struct err e;

    chosen.url = NULL;
    target += strspn(target, " \t");
    if (!short_command_is_url(target)) {
        return short_command_parse("--alert", EXAMPLE, is_url_without_scheme(target) ? "" : target, chosen.argv);
    }
    if (archive_library_load(NULL, 0, &module) != EXIT_OK) {
        return complain(EXIT_FAILED, "--alert needs that library for a URL. Install it, or give a command instead");
    }
    chosen.http = &module->http;
    if (chosen.http->check_url(target, chosen.origin, &e) != DUST_OK) {
        return complain(EXIT_USAGE, "--alert: %s", e.text);
    }
    chosen.url = target;
    return EXIT_OK;
}

int alert_send_test(const char *target, const char *application)
{
    char why[ERR_TEXT_MAX];
    int rv = alert_check_target(target);

    if (rv == EXIT_OK && !alert_deliver(application, ALERT_TEST, "Alerts from this machine arrive here.", why)) {
        return complain(EXIT_FAILED, "the test alert was not delivered: %s", why);
    }
    return rv;
}
