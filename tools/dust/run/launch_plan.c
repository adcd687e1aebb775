#include "tools/dust/run/launch_plan.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/shm.h>
#include <unistd.h>

#include "ext/member/departure.h"
#include "ext/member/option_table.h"
#include "ext/sql/lock_claim.h"
#include "raft/identity/label.h"
#include "raft/identity/owning_member.h"
#include "tools/dust/cli/flags.h"
#include "tools/dust/cli/member_options.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/importable.h"
#include "tools/dust/common/local_files.h"
#include "tools/dust/run/data_directory.h"
#include "tools/dust/run/database_file/flush_request.h"
#include "tools/dust/run/database_file/helper.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/file_settings.h"
#include "tools/dust/run/health_check.h"
#include "vfs/file/fencing.h"
#include "vfs/ipc/takeover.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/patterns.h"
#include "vfs/util/typed.h"

#define WILDCARDS "*?[\\"
#define OWN_SQLITE "a program with its own SQLite or under the static command: "
#define NEEDS_ONE_MEMBER                                                                                               \
    "--db (DUST_DB) has to name one file, or the files of one member. A new member needs --bind, and its files "       \
    "have to be below one directory other than /"
#define NEEDS_DIRECTORY "a new member needs a pattern that begins with a directory, as in --db '%s'"

/* ---- the members ---- */

/* Copies the first pattern's path to `single`, and stops the visit at a wildcard or at a second file. */
static bool is_not_single(void *single, const char *pattern)
{
    char real[REAL_PATH_SIZE];

    if (strpbrk(pattern, WILDCARDS) != NULL) {
        return true;
    }
    pattern = real_path(pattern, real);
    if (*(char *)single == '\0') {
        snprintf(single, REAL_PATH_SIZE, "%s", pattern);
    }
    return strcmp(single, pattern) != 0;
}

struct visit {
    const struct launch_plan *plan;
    planned_member_fn visit;
    void *ctx;
    char last[REAL_PATH_SIZE];
};

/* Visits the member that has this database, unless that was the last one visited. */
static bool visit_member(void *ctx, const char *path)
{
    char first[REAL_PATH_SIZE];
    struct visit *v = ctx;

    if (strcmp(first_database(path, first), v->last) != 0) {
        memcpy(v->last, first, sizeof first);
        v->visit(v->ctx, first, false);
    }
    return false;
}

/* Visits a member that the patterns match. It skips one that another process may still be creating, because opening its
 * file would add the file to this plan's member. */
static bool visit_found(void *ctx, const char *path)
{
    char first[REAL_PATH_SIZE];

    first_database(path, first);
    return (access(DATA_FILE(first, DATA_MEMBER), F_OK) == 0 || access(DATA_FILE(first, "bootstrap"), F_OK) == 0) &&
           visit_member(ctx, path);
}

/* Visits the file of a pattern without wildcards, and decides whether dust may create it as a member. */
static bool visit_literal(void *ctx, const char *pattern)
{
    struct visit *v = ctx;
    const struct request *r = v->plan->host.request;
    char real[REAL_PATH_SIZE];

    if (strpbrk(pattern, WILDCARDS) != NULL) {
        return false;
    }
    pattern = real_path(pattern, real);
    if (label_exists(pattern)) {
        return visit_member(v, pattern);
    }

    /* Files that share a member are created by the program. */
    v->visit(v->ctx, pattern, r->bind != NULL && v->plan->host.patterns == NULL && v->plan->member != NULL);
    return false;
}

void launch_plan_visit_members(const struct launch_plan *plan, enum reach reach, planned_member_fn visit, void *ctx)
{
    struct visit v = {.plan = plan, .visit = visit, .ctx = ctx};

    if (plan->host.patterns != NULL) {
        visit(ctx, real_path(plan->member, v.last), plan->host.request->bind != NULL);
    }
    if (plan->patterns != NULL) {
        patterns_visit(plan->patterns, visit_literal, &v);
        matches_visit_members(plan->patterns, plan->member != NULL ? REACH_EXPANSION : reach, visit_found, &v);
    }
}

/* ---- choosing the member ---- */

/* Can the directory, or the nearest one above it that exists, be written to? */
static bool is_writable(const char *root)
{
    char dir[PATH_SIZE];

    snprintf(dir, sizeof dir, "%s", root);
    while (dir[0] != '\0' && access(dir, F_OK) != 0) {
        *strrchr(dir, '/') = '\0';
    }
    return access(dir[0] != '\0' ? dir : "/", W_OK) == 0;
}

/* Tells how to write patterns that match anywhere, for which no member was found. One may exist wherever the program
 * opens its files, so unless a flag needs it now, the refusal is left to that open. Returns an exit code. */
static int refuse_without_directory(const struct request *r, bool is_needed)
{
    char line[PATH_SIZE];

    patterns_begin_with(r->db, NULL, line, sizeof line);
    if (is_needed) {
        return complain(EXIT_USAGE, NEEDS_DIRECTORY, line);
    }
    if (!patterns_have_one_name(r->db) || r->join != NULL) {
        log_warning(NEEDS_DIRECTORY, line);
    }
    return EXIT_OK;
}

/* Finds or plans the member for patterns that can match several files. `out` stays empty if there is none. `is_needed`
 * means that a flag needs the member to run from the start. Returns an exit code. */
static int choose_for_patterns(const struct launch_plan *plan, bool is_needed, char out[REAL_PATH_SIZE])
{
    const struct request *r = plan->host.request;
    const struct owning_member_settings settings = {
        .patterns = plan->patterns, .bind = r->bind, .joins = r->join != NULL};
    char root[PATH_SIZE];
    bool has_directory = patterns_own_root(plan->patterns, root);
    unsigned n_members = owning_member_of_patterns(root, &settings, out);
    struct err e;

    if (owning_member_check_claim(root, &settings, out, &e) != DUST_OK) {
        return complain(EXIT_USAGE, "%s", e.text);
    }

    /* Each such file is its own member, so one that exists must not get the others. */
    if (patterns_match_one_name_anywhere(plan->patterns) && !is_needed && !is_directory_member(out)) {
        out[0] = '\0';
    }
    if (n_members != 0 || r->bind == NULL) {
        return EXIT_OK;
    }
    if (!has_directory) {
        return refuse_without_directory(r, is_needed);
    }

    /* Where no directory member can be, the first file that the program opens becomes the member. */
    if (root[1] == '\0' || strpbrk(root, WILDCARDS ":,;\n") != NULL) {
        return EXIT_OK;
    }
    if (is_needed || is_writable(root)) {
        snprintf(out, REAL_PATH_SIZE, "%s/" DIRECTORY_MEMBER, root);
    } else if (r->may_bootstrap) {
        log_warning("the member starts only when the program opens a database, and until then no cluster forms. To "
                    "start it now, begin --db with a directory that this user may write to");
    }
    return EXIT_OK;
}

/* Makes `member` the plan's member for several files. Its options apply only to a file that the patterns match, so this
 * adds its first database to them. */
static int use_member_for_several(struct launch_plan *plan, const char *member)
{
    const struct request *r = plan->host.request;
    char *longer = NULL;

    plan->member = member;
    if (plan->patterns == NULL) {
        plan->patterns = member;
    } else if (!patterns_match(plan->patterns, member)) {
        size_t n = strlen(plan->patterns);
        const char *trimmed = typed_trim(plan->patterns, &n);

        if (asprintf(&longer, "%.*s:%s", (int)n, trimmed, member) < 0) {
            return complain(EXIT_FAILED, "out of memory");
        }
        plan->patterns = longer;
    }
    plan->host.patterns = plan->patterns;
    plan->host.reach = is_directory_member(member) && r->named_member == NULL ? REACH_CURRENT_DIRECTORY : REACH_NEAR;
    return EXIT_OK;
}

/* Sets the plan's patterns and its member, by the rules in launch_plan.h. Returns an exit code. */
static int choose_member(struct launch_plan *plan, bool is_needed)
{
    static char anchored[4 * PATH_MAX], member[REAL_PATH_SIZE];
    const struct request *r = plan->host.request;

    /* A relative pattern starts at the directory in which `dust run` was called, even if the program leaves it. */
    if (!typed_is_blank(r->db)) {
        plan->patterns = patterns_add_absolute(r->db, anchored, sizeof anchored) ? anchored : r->db;
    }
    if (r->data != NULL) {
        int rv = data_directory_choose_member(r, plan->patterns, member);

        if (rv == EXIT_OK && r->command->id == COMMAND_RUN) {
            rv = data_directory_check_patterns(plan->patterns, member);
        }
        return rv == EXIT_OK ? use_member_for_several(plan, member) : rv;
    }
    if (r->named_member != NULL) {
        first_database_named(r->named_member, member);
    } else if (!patterns_visit(r->db, is_not_single, member)) {
        plan->member = member[0] != '\0' ? member : NULL;
        return EXIT_OK;
    } else {
        int rv = choose_for_patterns(plan, is_needed, member);

        if (rv != EXIT_OK) {
            return rv;
        }
    }
    return member[0] != '\0' ? use_member_for_several(plan, member) : EXIT_OK;
}

bool launch_plan_needs_names(const struct launch_plan *plan)
{
    if (plan->member == NULL || !is_member(plan->member)) {
        return false;
    }
    return plan->host.patterns != NULL || label_exists(plan->member) || !names_is_database(plan->member);
}

/* ---- checking ---- */

/* Returns a flag that makes `dust run` supervise the program, or NULL. */
static const char *supervising_flag(const struct request *r)
{
    if (r->data != NULL) {
        return "--data";
    }
    if (r->lock != NULL) {
        return "--lock";
    }
    if (r->health != NULL) {
        return "--health";
    }
    return r->restart ? "--restart" : NULL;
}

/* Refuses an invalid name for the lock, and flags for supervision that do not go together. Returns an exit code. */
static int check_lock(const struct request *r)
{
    if (r->no_wait && r->restart) {
        return complain(EXIT_USAGE, "--no-wait runs the program at most once, so it does not go with --restart");
    }
    if (r->health == NULL && flags_given(r, "--health-timeout") != NULL) {
        return complain(EXIT_USAGE, "--health-timeout has no effect without --health. Add --health CHECK");
    }
    if (r->lock == NULL) {
        return r->no_wait ? complain(EXIT_USAGE, "--no-wait needs --lock NAME") : EXIT_OK;
    }
    if (!lock_name_is_valid(r->lock)) {
        return complain(
            EXIT_USAGE, "invalid name '%s' for --lock: use 1 to 63 letters, digits, '.', '_' and '-'", r->lock);
    }
    if (strcmp(r->lock, WEBHOOK_LOCK) == 0) {
        return complain(EXIT_USAGE, "the lock " WEBHOOK_LOCK " belongs to --webhook. Choose another name for --lock");
    }
    return EXIT_OK;
}

/* Returns a flag that needs the member to run from the start, or NULL. An archive can wait for the member. */
static const char *flag_that_needs_member(const struct plan *host)
{
    const char *flag = supervising_flag(host->request);

    if (flag != NULL) {
        return flag;
    }
    if (host->http.listen != NULL) {
        return "--http";
    }
    if (host->request->probe != NULL) {
        return "--probe";
    }
    if (host->has_feed) {
        return host->request->changes ? "--changes" : "--webhook";
    }
    if (host->restores) {
        return "--restore-if-empty";
    }
    return NULL;
}

/* Refuses the flags that need a member, for a plan that has none. `flag` is one that was given, or NULL. */
static int check_without_member(struct plan *host, const char *flag)
{
    if (flag != NULL) {
        return complain(EXIT_USAGE, "%s: " NEEDS_ONE_MEMBER, flag);
    }
    if (!host->archives) {
        return EXIT_OK;
    }
    if (flags_any_given(host->request, GROUP_ARCHIVE) != NULL) {
        return complain(EXIT_USAGE, "--archive: " NEEDS_ONE_MEMBER);
    }
    host->archives = false; /* the variable may be meant for another command */
    log_warning("DUST_ARCHIVE has no effect: " NEEDS_ONE_MEMBER);
    return EXIT_OK;
}

static bool can_start_member(const struct launch_plan *plan)
{
    char first[REAL_PATH_SIZE];

    if (plan->host.request->bind != NULL || is_member(plan->member)) {
        return true;
    }
    return !plan->host.restores && directory_member_above(plan->member, first);
}

/* Refuses a plan whose flags need a member that is missing or cannot be started. Returns an exit code. */
static int check_member(struct launch_plan *plan)
{
    const char *flag = flag_that_needs_member(&plan->host);
    int exit_code;

    if (plan->member == NULL) {
        return check_without_member(&plan->host, flag);
    }
    if (flag == NULL || can_start_member(plan)) {
        return EXIT_OK;
    }
    exit_code = plan->host.restores ? EXIT_USAGE : EXIT_NO_MEMBER;
    return complain(exit_code, "%s needs --bind HOST:PORT, because %s is not a member yet", flag, plan->member);
}

/* Counts the databases that are not members in counts[false], and those that are in counts[true]. */
static void count(void *counts, const char *path, bool may_create)
{
    char first[REAL_PATH_SIZE];

    (void)may_create;
    ((unsigned *)counts)[is_member(path) || directory_member_above(path, first)]++;
}

/* Warns if --db or --bind is missing, so that no database can become a member. These set-ups still run, because
 * databases that are already members need no options. */
static void warn_of_mistakes(const struct launch_plan *plan)
{
    const struct request *r = plan->host.request;
    unsigned counts[2] = {0, 0};

    if (plan->patterns == NULL && (r->bind != NULL || r->join != NULL)) {
        log_notice("warning: no database will become a member, because --db (DUST_DB) is missing. Add --db PATH");
    }
    if (plan->patterns == NULL || r->bind != NULL) {
        return;
    }
    launch_plan_visit_members(plan, REACH_EXPANSION, count, counts);
    if (counts[true] == 0 || (counts[false] != 0 && plan->host.patterns == NULL)) {
        log_warning("no database will become a member, because --bind (DUST_BIND) is missing. Add --bind HOST:PORT");
    }
}

/* Warns of options that cannot work for a program that has only the view. The program's SQLite tells the view of
 * nothing but locks and pages. Other programs on the member still get the options. */
static void warn_of_options_without_effect(const struct launch_plan *plan)
{
    const struct request *r = plan->host.request;

    if (plan->program.has_extension) {
        return;
    }
    member_options_warn_unless(r, "transactions", "deferred",
        OWN_SQLITE "dust cannot see when its transactions begin. Make the program use BEGIN IMMEDIATE");
    member_options_warn_unless(
        r, "speculative_reads", "0", OWN_SQLITE "each of its transactions waits for the previous commit");
    member_options_warn_unless(r, "statements", "off", OWN_SQLITE "dust does not see its SQL, and records none");
}

/* Returns whether a `dust run` with --files has used this member. Then the flushes of a second program wait for the
 * files too, although it has no --files of its own. */
static bool has_had_files(const char *member)
{
    char first[REAL_PATH_SIZE];

    return member != NULL && is_member(member) && flush_request_is_expected(first_database(member, first));
}

static enum program_way way_of(const struct request *r, const char *trap)
{
    if (strcmp(trap, "none") == 0) {
        return WAY_LIBRARY;
    }
    return r->builtin_sqlite ? WAY_VIEW : WAY_BOTH;
}

/* Checks --trap, finds the program, and chooses how dust reaches its SQLite. Returns an exit code. */
static int find_program(struct launch_plan *plan, const struct request *r)
{
    const char *trap = r->trap != NULL ? r->trap : "all";
    enum filter_scope scope = strcmp(trap, "all") == 0 ? FILTER_ALL : FILTER_SQLITE;
    enum program_way way = way_of(r, trap);
    bool is_accepted;
    int rv;

    if (scope != FILTER_ALL && strcmp(trap, "sqlite") != 0 && way != WAY_LIBRARY) {
        return complain(EXIT_USAGE, "invalid value '%s' for --trap (DUST_TRAP): use all, sqlite or none", trap);
    }
    if (way == WAY_LIBRARY && r->builtin_sqlite) {
        return complain(EXIT_USAGE, "--builtin-sqlite needs the view, so it does not go with --trap none");
    }
    if (way == WAY_LIBRARY && r->data != NULL) {
        log_warning("with --trap none, dust does not see a Go or static program. It replicates a database that such a "
                    "program creates only as a file, which is safe only once it is flushed");
    }
    plan->program.has_files = getenv(COVERED_VARIABLE) != NULL || has_had_files(plan->member);
    rv = program_find(&plan->program, r->args, way, scope);

    /* Under --data --trap none, the user has accepted that such a database is replicated only as a file. */
    is_accepted = way == WAY_LIBRARY && r->data != NULL;
    plan->watches_writes = plan->program.filter == NULL && plan->patterns != NULL && !is_accepted;
    return rv;
}

/* Turns the flags of `dust run` into a plan: checks them, and chooses the member, the files, and how the program is
 * run. */
int launch_plan_make(struct launch_plan *plan, const struct request *r)
{
    int rv;

    if (r->join_is_flag && r->bind == NULL) {
        return complain(EXIT_USAGE, "--join also needs --bind HOST:PORT, the address for the new member to listen on");
    }
    rv = check_lock(r);
    if (rv == EXIT_OK) {
        rv = health_check_configure(r->health, supervision_check_timeout_ms(r->health_timeout_ms));
    }
    if (rv == EXIT_OK) {
        rv = plan_make(&plan->host, r);
    }
    if (rv == EXIT_OK && (r->data != NULL || !typed_is_blank(r->db))) {
        rv = choose_member(plan, supervising_flag(r) != NULL || plan_has_services(&plan->host));
    }
    if (rv == EXIT_OK) {
        rv = check_member(plan);
    }
    if (rv == EXIT_OK) {
        rv = file_settings_make(plan);
    }
    if (rv == EXIT_OK) {
        rv = find_program(plan, r);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    plan->program.locked_path = r->lock != NULL ? plan->member : NULL;
    plan->program.is_supervised = supervising_flag(r) != NULL;
    plan->pid = getpid();
    plan->splits_commits = member_options_is_on(r, "split_commits");
    plan->is_new_member = plan->member != NULL && !is_member(plan->member);
    plan->program.restarts = r->restart;
    plan->program.stop_timeout_ms = r->stop_timeout_ms != 0 ? r->stop_timeout_ms : STOP_TIMEOUT_MS;
    warn_of_mistakes(plan);
    warn_of_options_without_effect(plan);
    return EXIT_OK;
}

/* ---- the environment ---- */

/* Both do nothing for a NULL value, and return false without memory. */
static bool set(const char *name, const char *value)
{
    return value == NULL || setenv(name, value, 1) == 0;
}

static bool prepend(const char *name, const char *item)
{
    const char *before = getenv(name);
    char *list = NULL;
    bool is_set;

    if (item == NULL || before == NULL || before[0] == '\0') {
        return set(name, item);
    }
    is_set = asprintf(&list, "%s:%s", item, before) >= 0 && set(name, list);
    free(list);
    return is_set;
}

/* Creates the shared memory for the program's `struct departures`, and exports its id. The segment lasts as long as
 * this process. Returns false only without memory, because the program can run without it. */
static bool share_departures(void)
{
    int segment = shmget(IPC_PRIVATE, sizeof(struct departures), 0644);
    struct departures *all;
    char id[16];

    if (segment < 0) {
        return true;
    }
    all = shmat(segment, NULL, 0);

    /* Mark it for removal at once, so that a crash cannot leak it. Linux still lets other processes attach it. */
    shmctl(segment, IPC_RMID, NULL);
    if ((intptr_t)all == -1) {
        return true;
    }
    all->magic = DEPARTURES_MAGIC;
    snprintf(id, sizeof id, "%d", segment);
    return set(DEPARTURES_VARIABLE, id);
}

/* Returns the value of REQUIRED_VARIABLE. */
static const char *required_variables(const struct launch_plan *plan)
{
    const struct request *r = plan->host.request;

    if (r->data != NULL) {
        return FENCING_VARIABLE ":" DATA_SCOPE_VARIABLE;
    }
    if (r->lock != NULL) {
        return FENCING_VARIABLE ":DUST_DB";
    }
    return plan->patterns != NULL ? "DUST_DB" : "";
}

/* Sets the environment variables by which the program and its libraries learn the options, the member and what to
 * preload. */
int launch_plan_export(const struct launch_plan *plan)
{
    const struct request *r = plan->host.request;
    bool names_member = plan->host.patterns != NULL && is_member(plan->member) && !is_directory_member(plan->member);
    char name[OPTION_NAME_MAX], pid[16], command[PATH_MAX];
    bool is_set = plan->patterns == NULL || share_departures();

    for (size_t i = 0; i < option_count; i++) {
        is_set = is_set && set(option_spelling(&option_table[i], FORM_VARIABLE, name), r->values[i]);
    }

    /* With --data, `transactions` defaults to auto. The user's own value has been exported above. */
    if (r->data != NULL && r->command->id == COMMAND_RUN && typed_is_blank(getenv("DUST_TRANSACTIONS"))) {
        is_set = is_set && set("DUST_TRANSACTIONS", "auto");
    }
    snprintf(pid, sizeof pid, "%d", plan->pid);
    is_set = is_set && set("DUST_DB", plan->patterns != NULL ? plan->patterns : r->db) &&
             set("DUST_MEMBER", names_member ? plan->member : NULL) && set(RUN_VARIABLE, pid) &&
             set(REQUIRED_VARIABLE, required_variables(plan)) && set(LOCAL_FILES_VARIABLE, plan->member) &&
             set(HELPER_VARIABLE, realpath("/proc/self/exe", command)) &&
             set(DEFERS_VARIABLE, plan_has_services(&plan->host) || plan->program.is_supervised ? "1" : NULL) &&
             prepend("LD_LIBRARY_PATH", plan->program.library_folder) && prepend("LD_PRELOAD", plan->program.library);
    return is_set ? EXIT_OK : complain(EXIT_FAILED, "out of memory");
}
