/* dust run -- PROGRAM …: a program that cannot be told to load an extension, with its databases going through dust.
 *
 * A program with the system's SQLite gets a small library (preload.c) before its own (LD_PRELOAD, ld.so(8)), which the
 * environment tells which databases are meant. The dynamic linker ignores that for programs with more rights than who
 * starts them, and programs without a dynamic linker have nobody to do it: both are refused, rather than run without
 * being replicated. A program with its own SQLite gets a view instead (tools/view/view.h).
 *
 * The command replaces itself with the program, unless a view or a named lock needs it to stay (supervisor.h). */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/common/first_database.h"
#include "tools/common/member_path.h"
#include "tools/common/unused.h"
#include "tools/dust/archiving.h"
#include "tools/dust/feeding.h"
#include "tools/dust/flags.h"
#include "tools/dust/holder.h"
#include "tools/dust/run_archive.h"
#include "tools/dust/run_import.h"
#include "tools/dust/subcommands.h"
#include "tools/dust/supervisor.h"
#include "tools/run/databases.h"
#include "tools/run/holding.h"
#include "tools/run/keeper.h"
#include "tools/run/own_sqlite.h"
#include "tools/run/preload_path.h"
#include "tools/run/shared_member.h"
#include "vfs/format/lock_table.h"
#include "vfs/util/patterns.h"
#include "vfs/util/typed.h"

/* As execvp looks for it. */
static int find_program(const char *name, char out[PATH_MAX])
{
    const char *path = getenv("PATH");
    bool there = false;
    struct stat st;

    if (strchr(name, '/') != NULL) {
        snprintf(out, PATH_MAX, "%s", name);
        return access(out, F_OK) != 0   ? complain(EXIT_NOT_FOUND, "there is no program %s. Check the path", name)
               : access(out, X_OK) != 0 ? complain(EXIT_NOT_EXECUTABLE, "%s cannot be executed: %s", name, strerror(errno))
                                        : EXIT_OK;
    }
    for (path = path != NULL ? path : "/usr/bin:/bin"; *path != '\0'; path += strcspn(path, ":"), path += *path == ':') {
        int n = (int)strcspn(path, ":");

        if (snprintf(out, PATH_MAX, "%.*s/%s", n == 0 ? 1 : n, n == 0 ? "." : path, name) >= PATH_MAX) {
            continue;
        }
        if (stat(out, &st) != 0 || S_ISDIR(st.st_mode)) {
            continue;
        }
        if (access(out, X_OK) == 0) {
            return EXIT_OK;
        }
        there = true;
    }
    return there ? complain(EXIT_NOT_EXECUTABLE, "%s cannot be executed: the file in PATH lacks execute permission", name)
                 : complain(EXIT_NOT_FOUND, "there is no program %s in PATH", name);
}

static bool is_privileged(const char *path)
{
    struct stat st;

    return stat(path, &st) == 0 && (((st.st_mode & S_ISUID) != 0 && st.st_uid != geteuid()) ||
                                       ((st.st_mode & S_ISGID) != 0 && st.st_gid != getegid()) ||
                                       (geteuid() != 0 && getxattr(path, "security.capability", NULL, 0) > 0));
}

static int prepare_preload(const char *program, struct program_traits traits)
{
    if (is_privileged(program)) {
        return complain(EXIT_FAILED,
            "cannot load dust into %s: it is set-user-ID, set-group-ID or has file capabilities, so LD_PRELOAD is ignored. "
            "Make the program load the extension itself",
            program);
    }
    if (traits.is_static) {
        return complain(EXIT_FAILED,
            "cannot load dust into %s: it is statically linked. If it or a program that it starts has SQLite, add "
            "--builtin-sqlite",
            program);
    }
    return preload_path_add("libdust-run.so");
}

/* A program that was not said to need the view may also load dust itself, so it still runs where there is none. */
static int choose_way(const struct request *r, struct guarded_program *program)
{
    static struct filter filter;
    struct program_traits traits = r->builtin_sqlite ? (struct program_traits){0} : program_traits_of(program->path);
    struct err e;

    if ((r->builtin_sqlite || traits.has_own_sqlite) && !is_privileged(program->path)) {
        if (filter_make(&filter, &e) == DUST_OK && filter_try(&filter, &e) == DUST_OK) {
            program->filter = &filter;
            return preload_path_add("libdust-retry.so");
        }
        if (r->builtin_sqlite || traits.is_static) {
            return complain(EXIT_FAILED, "cannot run a program with its own SQLite here: %s", e.text);
        }
        complain(EXIT_OK, "warning: %s has its own SQLite, which dust cannot reach here: %s", program->path, e.text);
    }
    return prepare_preload(program->path, traits);
}

/* These set-ups still run, because databases that are already members need no options. */
static void warn_of_mistakes(void)
{
    bool db = !typed_is_blank(getenv("DUST_DB")), bind = !typed_is_blank(getenv("DUST_BIND"));

    if (!db && (bind || !typed_is_blank(getenv("DUST_JOIN")))) {
        complain(EXIT_OK, "warning: no database will become a member, because --db (DUST_DB) is missing. Add --db PATH");
    } else if (db && !bind && !databases_are_members(getenv("DUST_DB"))) {
        complain(EXIT_OK,
            "warning: no database will become a member, because --bind (DUST_BIND) is missing. Add --bind HOST:PORT");
    }
}

/* A relative pattern starts at the directory in which `dust run` was called, even if the program leaves it. */
static void anchor_patterns(void)
{
    char list[4 * PATH_MAX];
    const char *given = getenv("DUST_DB");

    if (given != NULL && patterns_add_absolute(given, list, sizeof list)) {
        setenv("DUST_DB", list, 1);
    }
}

/* For a flag that needs the member to run from the start. */
static int check_member(const struct request *r, const char *flag)
{
    const char *path = shared_member();
    char first[REAL_PATH_SIZE];

    if (path == NULL) {
        return complain(EXIT_USAGE, "%s: " NEEDS_ONE_MEMBER, flag);
    }
    return r->bind != NULL || is_member(path) || directory_member_above(path, first)
               ? EXIT_OK
               : complain(EXIT_NO_MEMBER, "%s needs --bind HOST:PORT, because %s is not a member yet", flag, path);
}

static int configure_http(const struct request *r)
{
    const char *flag = flags_any_given(r, GROUP_HTTP);

    if (flag == NULL) {
        return EXIT_OK;
    }
    if (flags_given(r, "--http") == NULL) {
        return complain(EXIT_USAGE, "%s has no effect without --http. Add --http HOST:PORT", flag);
    }
    holder_serve_http(r);
    return check_member(r, "--http");
}

static int check_lock(const struct request *r)
{
    if (r->lock == NULL) {
        return r->no_wait ? complain(EXIT_USAGE, "--no-wait needs --lock NAME") : EXIT_OK;
    }
    if (!lock_name_is_valid(r->lock)) {
        return complain(EXIT_USAGE, "invalid name '%s' for --lock: use 1 to 63 letters, digits, '.', '_' and '-'", r->lock);
    }
    if (strcmp(r->lock, WEBHOOK_LOCK) == 0) {
        return complain(EXIT_USAGE, "the lock " WEBHOOK_LOCK " belongs to --webhook. Choose another name for --lock");
    }
    return check_member(r, "--lock");
}

struct launch {
    bool joins;
    char new_database[REAL_PATH_SIZE]; /* the path of a missing or empty database, or "" */
};

/* A program may want to create its own directory, but a member that joins cannot wait for that. */
static void note_if_new(void *ctx, const char *path, bool may_create)
{
    struct launch *l = ctx;

    if ((may_create && access(path, F_OK) != 0) || unused_is_marked(path)) {
        snprintf(l->new_database, sizeof l->new_database, "%s", path);
        if (l->joins || is_directory_member(path)) {
            holder_make_directory(path);
        }
    }
}

static int start_keeper(const struct request *r, bool stays)
{
    struct launch l = {.joins = r->join != NULL || stays};
    struct keeper_options options = {holder_run, holder_serves(), archiving_is_on(), archiving_restores(), NULL};

    if (!typed_is_blank(getenv("DUST_DB"))) {
        databases_find(getenv("DUST_DB"), false, note_if_new, &l);
    }
    options.awaited = l.new_database[0] != '\0' ? l.new_database : !stays && run_import_is_due() ? shared_member() : NULL;
    if (l.new_database[0] != '\0' && !is_directory_member(l.new_database) &&
        setenv(UNUSED_VARIABLE, l.new_database, 1) != 0) {
        return complain(EXIT_FAILED, "out of memory");
    }
    return stays && !options.serves ? EXIT_OK : keeper_start(options);
}

int run_run(struct request *r)
{
    static char path[PATH_MAX];
    struct guarded_program program = {.path = path, .args = r->args};
    int rv;

    if (r->join_is_flag && r->bind == NULL) {
        return complain(EXIT_USAGE, "--join also needs --bind HOST:PORT, the address for the new member to listen on");
    }
    if (r->db != NULL && setenv("DUST_DB", r->db, 1) != 0) {
        return complain(EXIT_FAILED, "out of memory");
    }
    rv = shared_member_choose(r->lock != NULL || r->changes || r->webhook != NULL ||
                              flags_any_given(r, GROUP_ARCHIVE) != NULL || flags_any_given(r, GROUP_HTTP) != NULL);
    program.locked_path = r->lock != NULL ? shared_member() : NULL;
    rv = rv == EXIT_OK ? check_lock(r) : rv;
    rv = rv == EXIT_OK ? configure_http(r) : rv;
    rv = rv == EXIT_OK ? feeding_configure(r) : rv;
    rv = rv == EXIT_OK && feeding_is_on() ? check_member(r, r->changes ? "--changes" : "--webhook") : rv;
    rv = rv == EXIT_OK ? find_program(r->args[0], path) : rv;
    rv = rv == EXIT_OK ? choose_way(r, &program) : rv;
    rv = rv == EXIT_OK ? run_archive_configure(r) : rv;
    if (rv != EXIT_OK) {
        return rv;
    }
    warn_of_mistakes();
    anchor_patterns();
    rv = run_import_prepare(r);
    rv = rv == EXIT_OK ? start_keeper(r, program.filter != NULL || r->lock != NULL) : rv;
    if (rv != EXIT_OK) {
        return rv;
    }
    if (program.filter != NULL || r->lock != NULL) {
        return supervise(r, program);
    }
    execv(path, r->args);
    return complain(errno == ENOENT ? EXIT_NOT_FOUND : EXIT_NOT_EXECUTABLE, "cannot run %s: %s", path, strerror(errno));
}
