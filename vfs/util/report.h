/* report - what went wrong lately. dust runs in somebody else's process and does not print it: every error goes to the
 * host's sqlite3_log and into this ring, which dust_status shows. */
#ifndef DUST_VFS_REPORT_H
#define DUST_VFS_REPORT_H

#include <pthread.h>
#include <stdint.h>
#include <time.h>

#include "vfs/util/err.h"

#define REPORT_KEPT 16

/* Begins the report of a message from another member that was refused. dust_status has only the text of a report, so
 * `dust doctor` knows it by these words, also in members of other releases. They must not change. */
#define REPORT_IGNORED "ignored a message"

/* These begin the report of what a new member waits for. The command passes that on to the doctor. */
#define REPORT_BOOTSTRAPPING "waiting to form a cluster"
#define REPORT_JOINING "waiting to join the cluster"

/* Only the log gets this and what follows it. Every connection can read the ring, and a statement may be of another database. */
#define REPORT_STATEMENT ". Its last statement: "

struct report_line {
    struct timespec at; /* wall clock */
    int code;
    char text[ERR_TEXT_MAX];
};

struct report {
    pthread_mutex_t mutex;
    struct report_line lines[REPORT_KEPT];
    uint64_t n; /* ever written */
    /* The host's log (sqlite3_log of the SQLite copy in use), or NULL. Any thread. */
    void (*log)(void *ctx, int code, const char *text);
    void *log_ctx;
    struct report *shared; /* unless NULL, every line goes there instead, with `prefix` before it */
    const char *prefix;
};

void report_init(struct report *r);
void report_deinit(struct report *r);

/* Note an error or an event (code DUST_OK). A line equal to the last one is not repeated within a second. */
void report(struct report *r, int code, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
void report_err(struct report *r, const struct err *e);

/* The same for a warning. Its code, which the log gets too, is REPORT_WARNING. */
#define REPORT_WARNING (-1)
#define report_warning(r, ...) report(r, REPORT_WARNING, __VA_ARGS__)

/* The warning that this member was removed. SQLite's log gets it as SQLITE_WARNING with an extended code. */
#define REPORT_REMOVED (-2)
#define REPORT_REMOVED_EXTENSION (0x7f << 8)

/* DUST_CLOSED is a warning too, because the database was stopped or dropped on request. This is its extended code. */
#define REPORT_CLOSED_EXTENSION (0x7e << 8)

/* Copy the last lines, newest first. Returns how many. */
int report_last(struct report *r, struct report_line *out, int max);

#endif
