#include "vfs/paths/refusals.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/run_variables.h"

#define COUNTED_S 60

/* Root must not be led to write a file elsewhere. */
static int open_records(const char *first, int flags)
{
    int fd = ownership_open(DATA_FILE(first, DATA_REFUSALS), flags | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    struct stat st;

    if (fd >= 0 && (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode) || st.st_nlink != 1)) {
        close(fd);
        return -1;
    }
    return fd;
}

static bool is_alive(int64_t run)
{
    return run > 0 && run <= INT32_MAX && (kill((pid_t)run, 0) == 0 || errno == EPERM);
}

/* A record that is missing, or whose `dust run` has ended, is all zeros. */
static void read_record(int fd, enum refusal_kind kind, struct refusal *out)
{
    if (pread(fd, out, sizeof *out, (off_t)(kind * sizeof *out)) != sizeof *out || !is_alive(out->run)) {
        *out = (struct refusal){.run = 0};
    }
    out->database[sizeof out->database - 1] = '\0';
}

static void write_record(int fd, enum refusal_kind kind, const struct refusal *record)
{
    (void)!pwrite(fd, record, sizeof *record, (off_t)(kind * sizeof *record));
}

static bool is_within(int64_t time_s, int64_t now_s, int64_t seconds)
{
    return time_s <= now_s && time_s > now_s - seconds;
}

static void count_one(struct refusal *record)
{
    int64_t now_s = time(NULL);

    if (!is_within(record->counted_s, now_s, COUNTED_S)) {
        record->counted_s = now_s;
        record->count = 0;
    }
    if (record->count < REFUSALS_FREQUENT) {
        record->count++;
    }
    if (record->count >= REFUSALS_FREQUENT) {
        record->frequent_s = now_s;
    }
}

/* Counts a refused write in the member's data directory, where the doctor finds it. It does nothing outside `dust
 * run`. */
void refusals_note(enum refusal_kind kind, const char *database)
{
    const char *first = getenv(LOCAL_FILES_VARIABLE), *run = getenv(RUN_VARIABLE), *job = getenv(JOB_VARIABLE);
    int saved = errno;
    int fd = first != NULL && run != NULL ? open_records(first, O_RDWR | O_CREAT) : -1;
    struct refusal record;

    if (fd >= 0) {
        read_record(fd, kind, &record);
        count_one(&record);

        /* The application's record has to outlast a job. And a job gets --split-commits from the application's `dust run`. */
        if (job == NULL || record.run == 0) {
            record.run = strtol(job != NULL && kind == REFUSAL_ATTACHED ? job : run, NULL, 10);
        }
        snprintf(record.database, sizeof record.database, "%s", database);
        write_record(fd, kind, &record);
        close(fd);
    }
    errno = saved;
}

bool refusals_read(const char *first, enum refusal_kind kind, struct refusal *out)
{
    int fd = open_records(first, O_RDONLY);

    if (fd < 0) {
        return false;
    }
    read_record(fd, kind, out);
    close(fd);
    if (kind >= REFUSAL_OUTSIDER) {
        return is_within(out->counted_s, time(NULL), REFUSALS_OUTSIDER_S);
    }
    if (kind == REFUSAL_CONFLICT || kind == REFUSAL_CONFLICT_IN_VIEW) {
        return is_within(out->frequent_s, time(NULL), REFUSALS_RECENT_S);
    }
    return out->run != 0;
}

void refusals_forget_own(const char *first)
{
    int fd = open_records(first, O_RDWR);
    struct refusal record;

    if (fd < 0) {
        return;
    }
    for (enum refusal_kind kind = 0; kind < REFUSAL_KINDS; kind++) {
        read_record(fd, kind, &record);
        if (record.run == 0 || record.run == getpid()) {
            write_record(fd, kind, &(struct refusal){.run = 0});
        }
    }
    close(fd);
}
