#include "tools/dust/run/named_files.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/cli/config_file.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/local_files.h"
#include "tools/dust/common/open_files.h"
#include "tools/dust/host/service_manager.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/patterns.h"

#define VARIABLES_MAX 128U
#define SEPARATORS " \t\n=,;:'\"<>"
#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

static struct {
    const struct launch_plan *plan;
    const char *variables[VARIABLES_MAX + 1];
    bool knows_unit_files;
    char unit_files[2048]; /* as `systemctl show` prints them */
    struct local_files written;
} named;

struct visitor {
    named_file_fn visit;
    void *ctx;
};

static bool matches_any(const char *text, const char *const *patterns, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (fnmatch(patterns[i], text, 0) == 0) {
            return true;
        }
    }
    return false;
}

/* ---- variables ---- */

/* These describe the machine or this very start, or are settings of dust's. */
static bool is_machines_own(const char *variable)
{
    static const char *const patterns[] = {"DUST_*", "LIBDUST_*", "SYSTEMD_*", "LISTEN_*", "WATCHDOG_*", "XDG_*",
        "MEMORY_PRESSURE_*", "MONITOR_*", "TRIGGER_*", "MANAGERPID*", "DBUS_*", "LC_*", "LANG=*", "LANGUAGE=*",
        "INVOCATION_ID=*", "JOURNAL_STREAM=*", "NOTIFY_SOCKET=*", "PATH=*", "SHELL=*", "TERM=*", "PWD=*", "SHLVL=*",
        "_=*", "CREDENTIALS_DIRECTORY=*"};

    return matches_any(variable, patterns, COUNT(patterns));
}

void named_files_begin(const struct launch_plan *plan)
{
    unsigned n = 0;

    named.plan = plan;
    for (char **variable = environ; service_manager_unit() != NULL && *variable != NULL && n < VARIABLES_MAX;
         variable++) {
        if (!is_machines_own(*variable) && strchr(*variable, '=') != NULL) {
            named.variables[n] = strdup(*variable);
            n += named.variables[n] != NULL;
        }
    }
}

const char *const *named_files_variables(void)
{
    return named.variables;
}

/* ---- what counts ---- */

static bool is_replicated(const char *real)
{
    const struct launch_plan *plan = named.plan;

    return local_files_is_covered(plan->files->paths, real) || patterns_match(plan->patterns, real) ||
           list_has(plan->files->paths, real) || strcmp(real, plan->files->first) == 0 ||
           access(DATA_DIR(real), F_OK) == 0;
}

struct open_search {
    const char *path;
    bool is_found;
};

static bool find_writer(void *search, const char *link, const char *target)
{
    struct open_search *s = search;

    if (strcmp(target, s->path) == 0 && (open_files_flags(link) & O_ACCMODE) != O_RDONLY) {
        s->is_found = true;
    }
    return !s->is_found;
}

static bool is_open_for_writing(const char *real)
{
    struct open_search search = {.path = real};

    open_files_visit_tree(getpid(), find_writer, &search);
    return search.is_found;
}

/* dust notes only the first file in each directory that the program writes to. Any other there counts while it is open. */
static bool is_written_by_program(const char *real)
{
    static const char *const transient[] = {"/run/*", "/var/log/*", "/var/cache/*", "*/logs/*"};
    const struct local_files *written = &named.written;

    for (unsigned i = 0; i < written->n_databases; i++) {
        if (strcmp(written->databases[i], real) == 0) {
            return true;
        }
    }
    for (const struct local_directory *d = written->directories; d < written->directories + written->n_directories;
         d++) {
        if (strcmp(d->example, real) == 0 || (path_below(d->path, real) != NULL && is_open_for_writing(real))) {
            return true;
        }
    }
    return local_files_ignores_name(real) || matches_any(real, transient, COUNT(transient));
}

static bool is_settings(const char *real)
{
    return strncmp(real, "/etc/", strlen("/etc/")) == 0;
}

bool named_files_counts_inside(const char *path)
{
    static const char *const leftovers[] = {
        ".*", "#*#", "*~", "*.bak", "*.old", "*.orig", "*.save", "*.dpkg-*", "*.ucf-*", "*.rpmnew", "*.rpmsave"};
    char real[PATH_MAX];

    return !matches_any(patterns_file_name(path), leftovers, COUNT(leftovers)) && realpath(path, real) != NULL &&
           !is_replicated(real) && !local_files_ignores_name(real);
}

static void visit_name(const struct visitor *v, const char *name)
{
    char real[PATH_MAX], own_settings[PATH_MAX];
    struct stat st;

    if (strchr(name, '\n') != NULL || realpath(name, real) == NULL || stat(real, &st) != 0 || is_replicated(real)) {
        return;
    }

    /* dust's own settings have each machine's address. */
    if (path_below(config_directory(own_settings), real) != NULL) {
        return;
    }
    if (is_settings(real) ? S_ISREG(st.st_mode) || S_ISDIR(st.st_mode)
                          : S_ISREG(st.st_mode) && !is_written_by_program(real)) {
        v->visit(v->ctx, name, &st);
    }
}

static void visit_parts(const struct visitor *v, const char *word)
{
    char part[PATH_MAX];

    visit_name(v, word);
    for (const char *rest = word; strpbrk(word, SEPARATORS) != NULL && *rest != '\0';) {
        size_t n = strcspn(rest, SEPARATORS);

        snprintf(part, sizeof part, "%.*s", (int)n, rest);
        visit_name(v, part);
        rest += n + strspn(rest + n, SEPARATORS);
    }
}

/* Each line is "PATH (ignore_errors=no)". */
static void visit_environment_files(const struct visitor *v)
{
    char line[PATH_MAX];

    if (!named.knows_unit_files) {
        named.knows_unit_files = service_manager_show("EnvironmentFiles", named.unit_files, sizeof named.unit_files);
    }
    for (const char *list = named.unit_files; named.knows_unit_files && list_next(&list, line);) {
        char *remark = strstr(line, " (ignore_errors=");

        if (remark != NULL) {
            *remark = '\0';
            visit_name(v, line);
        }
    }
}

void named_files_visit(named_file_fn visit, void *ctx)
{
    const struct launch_plan *plan = named.plan;
    const struct visitor v = {visit, ctx};
    char by_name[PATH_MAX];

    local_files_list(plan->files->first, plan->files->paths, &named.written);
    for (char **word = plan->program.words; *word != NULL; word++) {
        if (word != plan->program.args) {
            visit_parts(&v, *word);
        }
    }
    if (service_manager_unit() == NULL) {
        return;
    }
    visit_environment_files(&v);
    for (const char *const *variable = named.variables; *variable != NULL; variable++) {
        visit_parts(&v, strchr(*variable, '=') + 1);
    }
    snprintf(by_name, sizeof by_name, "/etc/%s", plan->files->lock);
    visit_name(&v, by_name);

    /* As with /var/lib/powerdns and /etc/powerdns, for the unit pdns. */
    snprintf(by_name, sizeof by_name, "/etc/%.*s", NAME_MAX, patterns_file_name(plan->files->base));
    visit_name(&v, by_name);
}
