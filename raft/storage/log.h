/* log - the log of a member on its own disk: files that are written a batch (batch.h) at a time.
 *
 * What is handed over while a write is under way goes into the next one: with many writers many entries share a flush.
 * The model, its states and what may go wrong stand in log.c; how the files are read, in log_load.c.
 *
 * log_open, log_load, log_start, log_add, log_write, log_done, log_release, log_stop and log_close on one thread (the member's loop);
 * log_tend on any other, one at a time, not during log_close. */
#ifndef DUST_RAFT_LOG_H
#define DUST_RAFT_LOG_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

#include "raft/storage/termfile.h"
#include "vfs/util/err.h"
#include "vfs/util/metrics.h"

#define LOG_ENTRY_MAX ((size_t)1 << 20) /* bytes; one fits into a batch */

struct log;
struct scratch;
struct spill;

/* Where the data of an entry is on disk. */
struct log_place {
    unsigned file;
    size_t file_bytes, at;
};

/* Entries to be put on disk: they are at index and following, and nothing behind them. The caller's, and so are the
 * entries, until log_done gives it back. */
struct log_op {
    uint64_t index;
    const struct raft_entry *entries;
    unsigned n; /* not 0 */
    bool anew;  /* nothing is before them: a snapshot that was installed, durably, ends there */
    int status; /* DUST_OK: on disk, with all that was handed over before; DUST_FULL, DUST_IO, DUST_NOMEM, DUST_TOOBIG */
    struct log_op *next;
};

/* What was read: entries start .. start + n - 1, as libraft takes them over (raft_malloc). Each has a `batch` of its
 * own, by which it is freed: its data, or a token if that is in a mapped file. See inside_unbatch. */
struct log_content {
    struct raft_entry *entries;
    size_t n;
    uint64_t start;
};

/* Does this entry stand in for one that could not be read? Only a forgiving log_load returns those. */
static inline bool log_is_gap(const struct raft_entry *entry)
{
    return entry->term == 0;
}

/* For the files in this folder, which exists. DUST_OK, DUST_NOMEM. */
int log_open(struct log **out, const char *dir, struct err *e);

/* Before log_load: where the bulk of its large entries goes, instead of the heap. */
void log_spill_to(struct log *l, struct spill *spill);

/* Read what follows on a snapshot of that index and term (0, 0: there is none). key: of the batches. forgiving: what is
 * missing in the middle is no failure, but a gap (log_is_gap), to save what can be saved; such a log is not started.
 * DUST_OK; DUST_CORRUPT: something is missing; DUST_IO, DUST_NOMEM. Once; nothing is changed on disk. */
int log_load(struct log *l, const uint8_t key[BATCH_KEY_SIZE], uint64_t index, uint64_t term, bool forgiving,
    struct log_content *out, struct err *e);
void log_content_free(struct log_content *c);

/* Begin a log in this folder, where there is none, with this one entry, durably. DUST_OK; DUST_EXISTS; DUST_CORRUPT,
 * DUST_IO, DUST_FULL, DUST_NOMEM. Blocking; life as for log_start. */
int log_begin(const char *dir, const uint8_t key[BATCH_KEY_SIZE], uint64_t life, const struct raft_entry *entry,
    struct err *e);

/* Has a large batch been written, or one of format 2 been found (batch.h)? Then the log's owner should make earlier releases refuse
 * the log, and call log_allow_sums once that is durable. All later batches have format 2. */
bool log_wants_sums(struct log *l);
void log_allow_sums(struct log *l);

/* Before log_start: where the times of its writes are added up. */
void log_measure(struct log *l, struct times *flushes);

/* Let it be written to, in a life of its own (termfile.h: no other opening had this number). After log_load. Flushes
 * what was read. wake(ctx) is called by whoever wrote when there is something for log_done, and when the log's thread
 * has ended; it must not wait. DUST_OK; DUST_CORRUPT: this life, or a later one, is in the files; DUST_IO, DUST_FULL,
 * DUST_NOMEM. */
int log_start(struct log *l, uint64_t life, void (*wake)(void *), void *ctx, struct err *e);

/* Hand it over, to be behind what was before. After one that failed all fail. */
void log_add(struct log *l, struct log_op *op);

/* Put on disk what has been handed over, together. here: by this thread, before this returns, if the log's own has nothing to do,
 * and writes have been quick lately (a millisecond). True: so it was, and wake is not called: log_done has them. */
bool log_write(struct log *l, bool here);

/* Those that are done, in order, or NULL. Each has its status. */
struct log_op *log_done(struct log *l);

/* Why the first one failed. */
void log_failure(struct log *l, struct err *e);

/* Entries up to here are not needed any more. */
void log_release(struct log *l, uint64_t index);

/* Have all files that exist now removed, each as soon as its entries are not needed any more. Later batches go into new ones. */
void log_retire(struct log *l);

/* What log_retire waits for. */
enum log_retirement {
    LOG_NONE_RETIRED,
    LOG_AWAITS_TENDING, /* log_tend has to make a file, or to remove one */
    LOG_AWAITS_RELEASE, /* a later entry has to be written, and log_release called for *last */
    LOG_RETIRED_GONE    /* … once a log_tend that is under way has returned */
};
enum log_retirement log_retirement(struct log *l, uint64_t *last);

/* After LOG_RETIRED_GONE. */
void log_end_retirement(struct log *l);

/* Find a large entry that is on disk. Its file then keeps its content for ever. False: it is in the file that is being
 * written, or in none. */
bool log_locate(struct log *l, uint64_t index, uint64_t term, struct log_place *out);

/* Map the whole file of that place into `to`, which may outlive the log. NULL: that is not possible. */
const uint8_t *log_map(const struct log *l, const struct log_place *place, struct scratch *to);

/* Bytes on disk of the batches in files that are needed still: each takes whole blocks, so that these are many more than
 * those of the entries if entries came one by one. Cheap. */
uint64_t log_disk_bytes(struct log *l);

/* DUST_IO if the log's path no longer leads to the directory that it was opened in. Blocking; any thread. */
int log_in_place(const struct log *l, struct err *e);

/* Should log_tend be called? Cheap. */
bool log_wants(struct log *l);

/* Make a file ahead of need, or remove those that are too many. Blocking. DUST_OK, DUST_IO, DUST_FULL, DUST_NOMEM: the log
 * can do without, and may be asked again. */
int log_tend(struct log *l, struct err *e);

/* Have the thread end after the write that is under way, if one is. What waits is not done, and not given back. wake is
 * called when it has ended. */
void log_stop(struct log *l);

/* Has it ended, or never begun? */
bool log_stopped(struct log *l);

void log_close(struct log *l); /* NULL is fine. Waits for the thread. */

/* Was a log ever begun in this folder: is there a file with a batch in it, whole or not? DUST_OK; DUST_IO, DUST_NOMEM: that
 * cannot be told. Blocking. */
int log_exists(const char *dir, bool *exists, struct err *e);

#endif
