/* health_line - how one member is, as RPC_HEALTH carries it. Pure functions.
 *
 * The note's data is a sequence of lines, and its first number is the size of one. A later release may make them longer.
 *
 *     0  8  id                      24  8  clock_ms                56  4  awaited_locks
 *     8  4  flags                   32  8  disk_free_bytes         60  4  program_state
 *    12  4  age_ms                  40  8  disk_bytes              72  4  used_locks
 *    16  4  flush_us                48  4  write_lock_ms
 *    20  4  replace_after_ms
 *
 * The gaps are zeros. Version 0.8.0 has the status of its services there.
 *
 *   108  1  condition              111  1  n_keys                 124  8  database
 *   109  1  refuses_key            112 12  keys                   132  8  starts_hash
 *   110  1  lacks_starts           140  8  unheard                148  4  unheard_ms
 *   152  1  pings
 *
 * If the first number is 0, the second is a member, and the data is its start records (identity/start_record.h).
 *
 * All integers are little-endian. */
#ifndef DUST_RAFT_NET_HEALTH_LINE_H
#define DUST_RAFT_NET_HEALTH_LINE_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/net/wire.h"

#define HEALTH_LINE_SIZE 153U
#define HEALTH_KEYS_MAX 4
#define HEALTH_KEY_BYTES 3

/* They are part of the wire format. */
enum health_flag {
    HEALTH_SLOW = 1 << 0,  /* its disk is much slower than those of a majority */
    HEALTH_SPARE = 1 << 1, /* raft/health/spares.c */
    HEALTH_WRITING = 1 << 2,
    HEALTH_ARCHIVES = 1 << 3,
    HEALTH_LEAVING = 1 << 5,       /* its programs have finished, and it may stop with them */
    HEALTH_NO_READ_LEASE = 1 << 6, /* it has readers, but is too slow or too far behind for a lease */
    HEALTH_STOPPING = 1 << 7,      /* raft/health/departure.h */
};

/* The upper 24 flags are a Bloom filter of the targets that the member goes on archiving to. */
#define HEALTH_TARGETS 0xffffff00U

/* The flags that stand for this target. */
uint32_t health_target_flags(const char *url);

/* They are part of the wire format. Of several, a member names the highest. */
enum member_condition {
    CONDITION_UNKNOWN, /* a leader of 0.8.0 has made the line up, for a voter that it has retired */
    CONDITION_SOUND,
    CONDITION_CATCHING_UP,
    CONDITION_DATABASE_MISSING,
    CONDITION_DATABASE_BLOCKED,
    CONDITION_DATABASE_FAILED,
    CONDITION_OFFLINE, /* these two are in its last line before it goes offline */
    CONDITION_DISK_FULL,
    CONDITIONS
};

struct health_line {
    uint64_t id;
    uint32_t flags;
    uint32_t age_ms;
    uint32_t flush_us;         /* how long a write of its log takes now */
    uint32_t replace_after_ms; /* its option */
    int64_t clock_ms;          /* to the leader: its time of day. From the leader: that, minus the leader's */
    uint64_t disk_free_bytes, disk_bytes;
    uint32_t write_lock_ms; /* with HEALTH_WRITING: for how long a connection has held the write lock */

    /* Its programs (raft/health/programs.h). */
    uint32_t awaited_locks; /* a Bloom filter of the named locks that it is ready to take */
    uint32_t used_locks;    /* … and of those that it holds or waits for */
    uint32_t program_state;

    /* raft/health/condition.h */
    uint8_t condition;
    uint8_t refuses_key; /* it has lately refused a message, because the sender has another key or none */
    uint8_t n_keys;
    uint8_t keys[HEALTH_KEYS_MAX][HEALTH_KEY_BYTES]; /* their fingerprints */
    uint64_t database;                               /* that the condition is about, or 0 */

    /* raft/health/start_table.h */
    uint64_t starts_hash; /* 0: it has no records */
    uint8_t lacks_starts; /* it asks for those of other members */

    /* raft/health/pings.h */
    uint8_t pings;
    uint64_t unheard;    /* a member that is up, but whose pings do not arrive; or 0 */
    uint32_t unheard_ms; /* for how long there has been one */
};

/* How far the clock of the first line's member is ahead of the second's. */
static inline int64_t health_clock_ahead_ms(const struct health_line *line, const struct health_line *own)
{
    return (int64_t)((uint64_t)line->clock_ms - (uint64_t)own->clock_ms);
}

/* `room` has HEALTH_LINE_SIZE bytes for each line. The note points into it. */
struct note health_encode(const struct health_line *lines, unsigned count, uint8_t *room);

/* Reads one line of a note of any origin. False: it has no such line. */
bool health_decode(const struct note *note, unsigned position, struct health_line *out);

/* The note points at the bytes. */
struct note health_encode_starts(uint64_t member, const void *bytes, size_t size);

/* The member whose start records the note has. 0: it has none. */
uint64_t health_starts_member(const struct note *note);

#endif
