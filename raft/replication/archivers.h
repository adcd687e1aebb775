/* archivers - what this member's archivers last reported, and how much of the log is kept for them. See archivers.c. */
#ifndef DUST_RAFT_REPLICATION_ARCHIVERS_H
#define DUST_RAFT_REPLICATION_ARCHIVERS_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/util/err.h"

#define ARCHIVERS_MAX 16
#define ARCHIVER_URL_MAX 512

/* The values travel between processes. */
enum archiver_state {
    ARCHIVER_STARTING,
    ARCHIVER_UPLOADING,
    ARCHIVER_STANDBY, /* idle: another member uploads */
    ARCHIVER_FAILING,
    ARCHIVER_REFUSED, /* the archive is another cluster's, or needs another key */
    ARCHIVER_STOPPED, /* it has not reported for some seconds */
    ARCHIVER_CLOSED,  /* it is making its last upload, or has; it is not listed */
    ARCHIVER_STATES
};

/* About one target. Times are microseconds since 1970; 0: never. */
struct archiver_report {
    char url[ARCHIVER_URL_MAX];
    enum archiver_state state;
    uint64_t needs_after; /* it needs the log after this index; 0: it does not know yet, and may need all of it */
    bool is_moving;       /* it is up to date, or has uploaded something in the last few seconds */
    uint64_t archived_index;
    uint64_t lag_ms;
    uint64_t snapshot_us;
    uint64_t errors, error_us;
    char error[ERR_TEXT_MAX];
    uint64_t checked_us;        /* when it last checked that a restore would work */
    char problem[ERR_TEXT_MAX]; /* why one would fail, or "" */
};

struct node;

/* Allocate the state. NULL: out of memory. */
struct archivers *archivers_new(void);

/* Replaces the last report about the same target. Returns false if there are too many targets. Any thread. */
bool archivers_note(struct node *n, const struct archiver_report *report);

/* Fills `out` and returns the number of reports. Any thread. */
unsigned archivers_list(struct node *n, struct archiver_report out[ARCHIVERS_MAX]);

/* How far the archive that is furthest behind lags. False: this member has no archiver. Any thread. */
bool archivers_lag(struct node *n, uint64_t *lag_ms);

/* The health flags of the targets whose archivers run, and may write to them. Any thread. */
uint32_t archivers_target_flags(struct node *n);

/* The log has this size on disk, and is about to be compacted: the first entry to keep for archivers, or 0 for none.
 * Event loop thread only. */
uint64_t archivers_first_kept(struct node *n, uint64_t disk_bytes);

/* Does an archiver still need an entry from `first` to `last`? Event loop thread only. */
bool archivers_need(struct node *n, uint64_t first, uint64_t last);

/* May another member that has lately archived still lack entries up to this index? Event loop thread only. */
bool archivers_await_member(const struct node *n, uint64_t index);

/* May the entries up to this index go, without leaving any archiver or feed with a gap? Event loop thread only. */
bool archivers_have_read(struct node *n, uint64_t index);

#endif
