#include "tools/dust/doctor/alert/looks.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "tools/dust/cli/short_command.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/text.h"
#include "tools/dust/doctor/examination.h"
#include "vfs/ipc/attachment.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/run_variables.h"
#include "vfs/util/clock.h"
#include "vfs/util/thread.h"

#define CALM_PERIOD_MS 10000
#define TROUBLED_PERIOD_MS 5000
#define DEFAULT_TIMEOUT_MS 10000
#define LOOK_LIMIT_MS 60000U
#define HELLO_MS 1000U

/* The child prints "finding LEVEL MEMBER CHECK TEXT" for each, among whatever it logs. */
#define FINDING_MARK "finding "
#define HOST_ENDED_MARK "the host process has ended\n"

static struct {
    const char *argv[FLAGS_MAX * 2];
    pthread_t thread;
    pthread_mutex_t mutex;
    struct look newest;
    bool is_fresh;
} looks = {.mutex = PTHREAD_MUTEX_INITIALIZER};

/* ---- the child ---- */

static void *end_with_host(void *link)
{
    struct pollfd hang_up = {.fd = ((struct link *)link)->fd, .events = POLLRDHUP};

    while (poll(&hang_up, 1, -1) < 0) {
    }
    (void)dprintf(STDOUT_FILENO, HOST_ENDED_MARK);
    _exit(EXIT_BUSY);
}

/* A process with an open database takes the member over when its host process ends. This one may not, and ends instead. */
static void avoid_hosting(const char *path)
{
    static struct link link = {.fd = -1};
    char first[REAL_PATH_SIZE];
    struct welcome welcome;
    pthread_t thread;
    struct err e;

    setenv(NEVER_HOSTS_VARIABLE, "1", 1);
    if (link_connect(&link.fd, DATA_DIR(first_database_named(path, first)), &e) == DUST_OK &&
        attachment_hello(&link, 0, 0, false, &welcome, clock_ms() + HELLO_MS, &e) == DUST_OK) {
        thread_begin(&thread, end_with_host, &link);
    }
}

int looks_print_one(struct request *r, struct findings found)
{
    int rv;

    prctl(PR_SET_PDEATHSIG, SIGKILL);
    r->timeout_ms = r->timeout_given ? r->timeout_ms : DEFAULT_TIMEOUT_MS;
    r->timeout_given = true;
    avoid_hosting(r->args[0]);
    rv = examine_member(r, r->args[0], false, &found);
    if (rv == EXIT_OK && found.is_incomplete) {
        rv = complain(EXIT_FAILED, "out of memory");
    }
    for (size_t i = 0; rv == EXIT_OK && i < found.n && i < SUBJECTS_MAX; i++) {
        const struct finding *f = &found.list[i];

        print_line(FINDING_MARK "%d %lld %s %.*s", (int)f->level, (long long)f->member, finding_check_name(f->check),
            FINDING_TEXT_SIZE, f->problem);
    }
    findings_free(&found);
    return rv;
}

/* ---- the thread ---- */

static void parse_finding(char *at, struct seen_finding *f)
{
    long level = strtol(at, &at, 10);
    int n;

    f->level = level >= FINDING_CRITICAL  ? FINDING_CRITICAL
               : level == FINDING_WARNING ? FINDING_WARNING
                                          : FINDING_ADVICE;
    f->member = strtoull(at, &at, 10);
    at += *at == ' ';
    n = (int)strcspn(at, " ");
    snprintf(f->check, sizeof f->check, "%.*s", n, at);
    snprintf(f->text, sizeof f->text, "%s", at + n + (at[n] == ' '));
}

/* False: there is no result. */
static bool look_once(struct look *out)
{
    static char output[SUBJECTS_MAX * 2 * FINDING_TEXT_SIZE];
    const struct short_command doctor = {.argv = looks.argv,
        .environment = (const char *const *)environ,
        .timeout_ms = LOOK_LIMIT_MS,
        .output = output,
        .output_size = sizeof output};
    char why[FINDING_TEXT_SIZE - 64], *rest = output;

    out->n = 0;
    if (!short_command_run(&doctor, why, sizeof why)) {
        struct seen_finding *f = &out->list[out->n++];

        *f = (struct seen_finding){.level = FINDING_CRITICAL};
        snprintf(f->check, sizeof f->check, "%s", finding_check_name(CHECK_OFFLINE));
        snprintf(f->text, sizeof f->text, "The doctor cannot examine this member: %s", why);
        return strstr(output, HOST_ENDED_MARK) == NULL;
    }
    for (char *line; out->n < SUBJECTS_MAX && (line = strsep(&rest, "\n")) != NULL;) {
        if (strncmp(line, FINDING_MARK, strlen(FINDING_MARK)) == 0) {
            parse_finding(line + strlen(FINDING_MARK), &out->list[out->n++]);
        }
    }
    return true;
}

static void *keep_looking(void *unused)
{
    static struct look look;

    for (;;) {
        if (look_once(&look)) {
            pthread_mutex_lock(&looks.mutex);
            looks.newest = look;
            looks.is_fresh = true;
            pthread_mutex_unlock(&looks.mutex);
        }
        poll(NULL, 0, look.n != 0 && look.list[0].level != FINDING_ADVICE ? TROUBLED_PERIOD_MS : CALM_PERIOD_MS);
    }
    return unused;
}

/* The child runs the file that is installed by then, because that is the one that fits the installed library. */
static bool copy_own_arguments(void)
{
    FILE *file = fopen("/proc/self/cmdline", "re");
    char *word = NULL;
    size_t n = 0, size = 0;

    if (file == NULL) {
        return false;
    }
    while (n + 1 < sizeof looks.argv / sizeof looks.argv[0] && getdelim(&word, &size, '\0', file) > 0) {
        looks.argv[n++] = word;
        word = NULL;
    }
    free(word);
    fclose(file);
    free((void *)looks.argv[0]);
    looks.argv[0] = realpath("/proc/self/exe", NULL);
    return looks.argv[0] != NULL;
}

int looks_start(void)
{
    if (!copy_own_arguments()) {
        return complain(EXIT_FAILED, "--alert needs /proc/self, which cannot be read: %s", strerror(errno));
    }
    if (setenv(ALERT_LOOK_VARIABLE, "1", 1) != 0 || thread_begin(&looks.thread, keep_looking, NULL) != 0) {
        return complain(EXIT_FAILED, "cannot start a thread: out of memory, processes or file descriptors");
    }
    return EXIT_OK;
}

bool looks_take(struct look *out)
{
    bool is_fresh;

    pthread_mutex_lock(&looks.mutex);
    is_fresh = looks.is_fresh;
    looks.is_fresh = false;
    if (is_fresh) {
        *out = looks.newest;
    }
    pthread_mutex_unlock(&looks.mutex);
    return is_fresh;
}
