/* destination - what the threads of an archiver share. archiver.c describes how they work together.
 *
 * Unless a field says otherwise, it is used only with the archiver's mutex. Times that end in _ms are clock_ms(). */
#ifndef DUST_TOOLS_ARCHIVE_DESTINATION_H
#define DUST_TOOLS_ARCHIVE_DESTINATION_H

#include <pthread.h>

#include "tools/dust/archive/core/archive.h"
#include "tools/dust/archive/core/module.h"

#define SAMPLES_MAX 256

/* What the shipper knows of the archive. */
struct progress {
    bool has_tail;
    struct generation generation;
    struct header tail; /* of the last log object */
    bool is_uploader;
    uint64_t attachments; /* counts up when the shipper has looked at the whole archive again */
};

/* A failure of the last two puts no data at risk. It is a warning, and does not make the archive "failing". */
enum job { JOB_LOG, JOB_SNAPSHOTS, JOB_MEMBER, JOB_GENERATION, JOB_RETENTION, JOB_EXPIRY, JOBS };

/* Why a restore would fail: the archive's objects, or this machine's files. Only the first makes the archive "failing". */
enum problem { PROBLEM_DAMAGE, PROBLEM_KEY, PROBLEM_CREDENTIALS, PROBLEMS };

/* One target. */
struct destination {
    struct archiver *archiver; /* fixed */
    const char *url;           /* fixed */
    pthread_t threads[2];      /* for archiver.c only */
    unsigned n_threads;

    struct progress progress;
    bool is_settled;     /* the shipper has nothing left to write */
    bool is_looking;     /* it is about to choose a new place in the log, so the member has to keep all of it */
    bool has_signed_off; /* it has recorded the stop, if that was needed */
    bool has_successor;  /* during the last upload: another member goes on archiving to this target */
    bool must_attach;    /* the generation has vanished from the target */
    sqlite3 *handed;     /* a read snapshot from the shipper, which the snapshotter is to upload; or NULL */
    struct pinned handed_snapshot;

    uint64_t awaited;      /* the last snapshot needs the log up to this index, even if that is after the goal */
    uint64_t urgent_index; /* a snapshot waits for the log up to here, so the interval does not apply; 0: none */

    uint64_t keep_ms; /* the retention; 0: not known yet */
    bool has_snapshot;
    struct snapshot_id snapshot; /* the newest complete one */
    uint64_t thorough_rounds;    /* how often the snapshotter has found nothing to do since the goal was reached */

    uint64_t shipped_ms;             /* the log in the archive has everything that the member had at this time */
    uint64_t restorable_ms;          /* the same, with a snapshot that leads there */
    uint64_t log_moved_ms, moved_ms; /* when the log last grew; and when anything was last uploaded */

    unsigned failures[JOBS];                    /* in a row */
    uint64_t failing_ms[JOBS], failed_ms[JOBS]; /* the first of them, and the last */
    bool is_refused, is_foreign;                /* the second: because the archive is another cluster's */
    uint64_t errors, error_us, logged_ms;
    int logged_code;
    char error[ERR_TEXT_MAX];

    uint64_t checked_us;                   /* when checker.c last finished, by the wall clock; 0: never */
    char problems[PROBLEMS][ERR_TEXT_MAX]; /* "": none */
};

struct sample {
    uint64_t at_ms;
    uint64_t index;
    struct vid id;
};

struct archiver {
    const struct archiver_options *options; /* fixed */
    atomic_bool stopping;                   /* needs no mutex; it cancels requests too */
    sqlite3 *db;                            /* the supervisor's */
    pthread_t supervisor;
    bool has_supervisor;

    pthread_mutex_t mutex;
    pthread_cond_t ticked, changed;
    uint64_t ticks;
    struct node_version head; /* as of the last tick; `cluster` and `member` are fixed */
    struct sample samples[SAMPLES_MAX];
    uint64_t n_samples; /* ever taken */

    bool wants_goal, has_goal, is_thorough; /* see archive_module.finish */
    struct sample goal;
    uint64_t goal_ms;   /* when it was asked for */
    bool is_goal_blank; /* the member had no data then, so no target can lack any */

    struct destination destinations[ARCHIVE_TARGETS_MAX];
};

/* ---- with the mutex ---- */

bool destination_is_damaged(const struct destination *d);
bool destination_is_restorable(const struct destination *d);
bool destination_has_reached_goal(const struct destination *d);

/* Is this the last upload before a stop? */
bool destination_is_closing(const struct destination *d);

/* Brings shipped_ms and restorable_ms up to date. */
void destination_measure(struct destination *d);

/* ---- without it ---- */

void destination_lock(struct destination *d);

/* Also wakes whoever waits for the archiver to finish. */
void destination_unlock(struct destination *d);

/* Waits for the next tick. Returns false if the archiver stops. */
bool destination_await_tick(struct destination *d, uint64_t *last_tick);

/* Tells the member where this target stands. */
int destination_report(struct destination *d, sqlite3 *db, bool is_closing, struct err *e);

void destination_log(struct destination *d, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

/* Records a problem, or its end if `text` is empty, and logs a change. */
void destination_note_problem(struct destination *d, enum problem which, const char *text);

/* Is it time for the attempt that was planned for `retry_ms`? The last upload does not wait long. */
bool destination_may_retry(struct destination *d, enum job job, uint64_t retry_ms);

/* Records the result of an attempt, and logs what is new. After a failure, returns the time of the next attempt.
 * DUST_BUSY says that the member is not ready yet, which is only a warning. */
uint64_t destination_note_result(struct destination *d, enum job job, int rv, const struct err *e);

#endif
