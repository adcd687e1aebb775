/* lock_table - the cluster's named locks (`dust run --lock`, dust_lock()), and their encoding in log entries and Raft snapshots.
 *
 *     0  1  the number of rows
 *     then, for each row:
 *        1  bytes of the name, and the name
 *        8  member
 *        8  token
 *        8  since_us
 *        8  next
 *        4  lease_ms
 *        1  state
 *
 * All integers are little-endian. Pure functions; any thread. */
#ifndef DUST_VFS_FORMAT_LOCK_TABLE_H
#define DUST_VFS_FORMAT_LOCK_TABLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define LOCKS_MAX 64U
#define CONNECTION_LOCKS_MAX 8U /* that one connection holds at once */
#define LOCK_NAME_SIZE 64U
#define LOCK_ROW_FIXED_BYTES 37U
#define LOCK_TABLE_BYTES_MAX (1 + LOCKS_MAX * (LOCK_NAME_SIZE + LOCK_ROW_FIXED_BYTES))

/* A move on request goes through the first four in order. They are part of the format. */
enum lock_state {
    LOCK_HELD,
    LOCK_OFFERED,  /* a user wants it moved to `next` */
    LOCK_ACCEPTED, /* a process there is waiting for it, so the holder stops its program */
    LOCK_RESERVED, /* released; only `next` may take it before the lease has run out */
    LOCK_PAUSED,   /* no program runs, and only `member` may take it */
};

struct lock_row {
    char name[LOCK_NAME_SIZE];
    uint64_t member;
    uint64_t token;    /* of this grant; a later grant has a higher one */
    uint64_t since_us; /* since 1970, by the holder's clock; only for display */
    uint64_t next;     /* a member, or 0; see lock_is_of_connection */
    uint32_t lease_ms; /* others may take the lock when the holder has not renewed it for so long */
    enum lock_state state;
};

struct lock_table {
    unsigned n;
    struct lock_row rows[LOCKS_MAX];
};

/* The tokens of the locks that a connection has taken, and has not given up. */
struct connection_tokens {
    unsigned n;
    uint64_t tokens[CONNECTION_LOCKS_MAX];
};

/* A holder that has no confirmed renewal for so long stops its program, and then kills it. */
static inline uint32_t lock_stop_after_ms(uint32_t lease_ms)
{
    return lease_ms / 10 * 7;
}

static inline uint32_t lock_kill_after_ms(uint32_t lease_ms)
{
    return lease_ms / 100 * 95;
}

/* Has the member to which the lock is to move agreed to take it? */
static inline bool lock_is_moving(const struct lock_row *row)
{
    return row->state == LOCK_ACCEPTED || row->state == LOCK_RESERVED;
}

/* Has its holder released it only to be started again? */
static inline bool lock_awaits_restart(const struct lock_row *row)
{
    return row->state == LOCK_RESERVED && row->next == row->member;
}

/* Was it taken by dust_lock()? Such a lock never moves, so its own member is the next. Version 0.8.0 sees it as held. */
static inline bool lock_is_of_connection(const struct lock_row *row)
{
    return row->state == LOCK_HELD && row->next == row->member;
}

/* 1 to 63 letters, digits, '.', '_' or '-'. */
bool lock_name_is_valid(const char *name);

/* The row of that name, or NULL. */
struct lock_row *lock_table_find(struct lock_table *t, const char *name);

/* Adds a row with only its name. NULL: the table is full. */
struct lock_row *lock_table_add(struct lock_table *t, const char *name);
void lock_table_remove(struct lock_table *t, struct lock_row *row);

/* Returns the bytes used. */
size_t lock_table_encode(const struct lock_table *t, uint8_t out[LOCK_TABLE_BYTES_MAX]);

/* Takes bytes of any origin. False: they are no table, and *out is empty. */
bool lock_table_decode(const uint8_t *bytes, size_t len, struct lock_table *out);

#endif
