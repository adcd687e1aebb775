#include "tools/dust/run/unseen_writes.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/open_files.h"
#include "tools/dust/common/processes.h"
#include "tools/dust/run/database_file/names.h"
#include "vfs/util/clock.h"
#include "vfs/util/timespec.h"

#define PAUSE_FACTOR 50U /* the pause after a look is so many times as long as the look */

/* Without an address no file can become a member, and after `dust leave` all are plain. */
static bool has_cluster(const struct launch_plan *plan)
{
    if (plan->member != NULL) {
        return is_member(plan->member);
    }
    return plan->host.request->bind != NULL;
}

static bool is_watching(const struct unseen_writes *u)
{
    return u->plan->watches_writes && !u->is_found && has_cluster(u->plan);
}

static bool has_changed(const struct unseen_writes *u, const char *path)
{
    struct stat st;

    return lstat(path, &st) == 0 && !is_earlier_time(st.st_mtim, u->started);
}

static bool is_written_plain_database(const struct unseen_writes *u, const char *path)
{
    char wal[PATH_MAX + sizeof "-wal"];

    snprintf(wal, sizeof wal, "%s-wal", path);
    if (!has_changed(u, path) && !has_changed(u, wal)) {
        return false;
    }
    return names_keeps_database(u->plan->patterns, path) && names_is_plain_database(path);
}

static void report(struct unseen_writes *u, const char *path)
{
    u->is_found = true;
    complain(EXIT_FAILED,
        "the program may not go on, because %s was written without dust, and those commits are not "
        "replicated. " NEEDS_FILTER,
        path);
}

/* A static program has none of dust's libraries. */
static void note_process(struct unseen_writes *u, pid_t pid)
{
    if (pid != u->last_process && pid != u->launcher && !u->has_static_process) {
        u->has_static_process = process_lacks_library(pid, "/libdust");
    }
    u->last_process = pid;
}

/* SQLite's flags tell it from a program that copies or uploads a database. A process that has the extension may be
 * importing the file. */
static bool examine_open_file(void *ctx, const char *link, const char *target)
{
    struct unseen_writes *u = ctx;
    bool is_like_sqlites;

    note_process(u, open_files_process(link));
    if (target[0] != '/' || !is_written_plain_database(u, target)) {
        return true;
    }
    is_like_sqlites = (open_files_flags(link) & (O_ACCMODE | O_NOFOLLOW)) == (O_RDWR | O_NOFOLLOW);
    if (is_like_sqlites && process_lacks_library(open_files_process(link), "/libdust.so")) {
        report(u, target);
    }
    return !u->is_found;
}

static bool examine_match(void *ctx, const char *path)
{
    struct unseen_writes *u = ctx;

    if (is_written_plain_database(u, path)) {
        report(u, path);
    }
    return u->is_found;
}

void unseen_writes_begin(struct unseen_writes *u, const struct launch_plan *plan)
{
    *u = (struct unseen_writes){.plan = plan};
    clock_gettime(CLOCK_REALTIME_COARSE, &u->started); /* the clock by which the kernel stamps files */
}

void unseen_writes_look(struct unseen_writes *u, pid_t launcher)
{
    uint64_t began_ms = clock_ms();

    if (began_ms < u->next_look_ms || !is_watching(u)) {
        return;
    }
    u->launcher = launcher;
    u->last_process = 0;
    u->has_static_process = false;
    open_files_visit_tree(launcher, examine_open_file, u);

    /* Such a process may close the file between two looks, each time. */
    if (u->has_static_process && !u->is_found && u->plan->member != NULL) {
        matches_visit_files(u->plan->patterns, REACH_PATTERNS, examine_match, u);
    }
    u->next_look_ms = clock_ms() + (clock_ms() - began_ms) * PAUSE_FACTOR;
}

void unseen_writes_finish(struct unseen_writes *u)
{
    /* Without a member, a plain file may be one that has left its cluster. */
    if (u->plan->member != NULL && is_watching(u)) {
        matches_visit_files(u->plan->patterns, REACH_PATTERNS, examine_match, u);
    }
}
