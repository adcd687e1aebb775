/* A record is a sparse file: a struct period, and then a byte with an enum knowledge for each hash of a path. */
#include "tools/dust/run/database_file/late_arrivals.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "tools/dust/run/database_file/names.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/patterns.h"
#include "vfs/store/head_facts.h"
#include "vfs/util/timespec.h"
#include "vfs/util/tree.h"

#define HASHES (1U << 20)
#define STILL_BEHIND INT64_MAX

enum knowledge { NOT_USED, USED, FOUND_MISSING };

struct period {
    int64_t from_ns, until_ns;
    int64_t includes_first;
};

static int open_record(const char *first, pid_t run, int flags)
{
    char name[DATA_PATH_SIZE];

    if (first == NULL) {
        return -1;
    }
    data_file(name, sizeof name, first, DATA_LATE_ARRIVALS "/%d", run);
    return ownership_open(name, flags | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
}

/* `out` stays as it is where the record has nothing. */
static void read_record(const char *first, pid_t run, void *out, size_t n, off_t offset)
{
    int fd = open_record(first, run, O_RDONLY);

    if (fd >= 0) {
        (void)!pread(fd, out, n, offset);
        close(fd);
    }
}

static void write_and_close(int fd, const void *bytes, size_t n, off_t offset)
{
    if (fd >= 0) {
        (void)!pwrite(fd, bytes, n, offset);
        close(fd);
    }
}

static struct period period_of(const char *first, pid_t run)
{
    struct period period = {.from_ns = 0};

    read_record(first, run, &period, sizeof period, 0);
    return period;
}

static off_t offset_of(const char *path)
{
    return (off_t)(sizeof(struct period) + names_hash(path) % HASHES);
}

bool late_arrivals_is_behind(const char *first, pid_t run)
{
    return period_of(first, run).until_ns == STILL_BEHIND;
}

/* Files get their times from the coarse clock, or from the exact one, which is never behind it. */
void late_arrivals_set_behind(const char *first, pid_t run)
{
    const struct period period = {clock_ns(CLOCK_REALTIME_COARSE), STILL_BEHIND, !names_is_database(first)};
    const char *dir = DATA_FILE(first, DATA_LATE_ARRIVALS);

    if (late_arrivals_is_behind(first, run)) {
        return;
    }
    if (mkdir(dir, 0700) == 0) {
        ownership_inherit(dir);
    }
    write_and_close(open_record(first, run, O_WRONLY | O_CREAT | O_TRUNC), &period, sizeof period, 0);
}

void late_arrivals_set_caught_up(const char *first, pid_t run)
{
    struct period period = period_of(first, run);

    period.until_ns = clock_ns(CLOCK_REALTIME);
    period.includes_first = period.includes_first && names_is_database(first);
    write_and_close(open_record(first, run, O_WRONLY), &period, sizeof period, 0);
}

static enum tree_step remove_record(void *run, const char *path, enum tree_kind kind)
{
    pid_t owner = (pid_t)strtol(patterns_file_name(path), NULL, 10);
    bool has_gone = owner > 0 && kill(owner, 0) != 0 && errno == ESRCH;

    if (kind == TREE_FILE && (has_gone || owner == *(pid_t *)run)) {
        unlink(path);
    }
    return TREE_NEXT;
}

void late_arrivals_remove(const char *first, pid_t run)
{
    if (late_arrivals_are_recorded(first)) {
        const char *dir = DATA_FILE(first, DATA_LATE_ARRIVALS);

        tree_walk(dir, 1, remove_record, &run);
        rmdir(dir);
    }
}

bool late_arrivals_are_recorded(const char *first)
{
    struct stat st;

    return first != NULL && lstat(DATA_FILE(first, DATA_LATE_ARRIVALS), &st) == 0 && S_ISDIR(st.st_mode);
}

static enum knowledge knowledge_of(const char *first, pid_t run, const char *path)
{
    uint8_t byte = NOT_USED;

    read_record(first, run, &byte, 1, offset_of(path));
    return byte;
}

static void set_knowledge(const char *first, pid_t run, const char *path, enum knowledge knowledge)
{
    write_and_close(open_record(first, run, O_WRONLY), &(uint8_t){knowledge}, 1, offset_of(path));
}

void late_arrivals_note_use(const char *first, pid_t run, const char *path)
{
    if (late_arrivals_has(first, run, path)) {
        set_knowledge(first, run, path, USED);
    }
}

void late_arrivals_note_missing(const char *first, pid_t run, const char *path)
{
    if (late_arrivals_is_behind(first, run)) {
        set_knowledge(first, run, path, FOUND_MISSING);
    }
}

/* Refuses SQLite's open, once, if the program has found the database missing and it has arrived with data since. A
 * database without content may be one that this very open has created. */
bool late_arrivals_allow_open(const char *first, pid_t run, const char *path)
{
    struct head_facts facts;
    bool is_unexpected;

    if (!late_arrivals_has(first, run, path)) {
        return true;
    }
    is_unexpected =
        knowledge_of(first, run, path) == FOUND_MISSING && head_facts_read(AT_FDCWD, path, &facts) && facts.n_pages > 1;

    /* The open fails only once. The database then still counts as unused, until the next open. */
    set_knowledge(first, run, path, is_unexpected ? NOT_USED : USED);
    if (is_unexpected) {
        dprintf(STDERR_FILENO,
            "dust: %s was not opened, because the program found it missing while this member was behind, and the "
            "cluster has data in it. Open it again, or start the program again\n",
            path);
    }
    return !is_unexpected;
}

static bool has_arrived_in(const struct period *period, const char *first, const char *path)
{
    struct stat label;

    if (strcmp(path, first) == 0) {
        return period->includes_first && names_is_database(first);
    }
    return lstat(DATA_FILE(path, DATA_LABEL), &label) == 0 && nanoseconds_of(label.st_mtim) >= period->from_ns &&
           nanoseconds_of(label.st_mtim) <= period->until_ns;
}

bool late_arrivals_has(const char *first, pid_t run, const char *path)
{
    struct period period = period_of(first, run);

    if (first == NULL || period.until_ns == 0 || !has_arrived_in(&period, first, path)) {
        return false;
    }
    return knowledge_of(first, run, path) != USED;
}
