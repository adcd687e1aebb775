#include "raft/net/health_line.h"

#include <string.h>
#include <xxhash.h>

#include "raft/net/messages.h"
#include "vfs/util/bytes.h"

#define TARGET_BITS 24U /* in HEALTH_TARGETS */
#define TARGET_FLAGS 6U /* for one target, at most */

enum {
    OFF_ID = 0,
    OFF_FLAGS = 8,
    OFF_AGE = 12,
    OFF_FLUSH = 16,
    OFF_REPLACE_AFTER = 20,
    OFF_CLOCK = 24,
    OFF_DISK_FREE = 32,
    OFF_DISK = 40,
    OFF_WRITE_LOCK = 48,
    OFF_AWAITED_LOCKS = 56,
    OFF_PROGRAM_STATE = 60,
    OFF_USED_LOCKS = 72,
    OFF_CONDITION = 108,
    OFF_REFUSES_KEY = 109,
    OFF_LACKS_STARTS = 110,
    OFF_N_KEYS = 111,
    OFF_KEYS = 112,
    OFF_DATABASE = 124,
    OFF_STARTS_HASH = 132,
    OFF_UNHEARD = 140,
    OFF_UNHEARD_MS = 148,
    OFF_PINGS = 152,
};

uint32_t health_target_flags(const char *url)
{
    uint64_t hash = XXH3_64bits(url, strlen(url));
    uint32_t flags = 0;

    for (unsigned i = 0; i < TARGET_FLAGS; i++, hash /= TARGET_BITS) {
        flags |= UINT32_C(1) << (32 - TARGET_BITS + hash % TARGET_BITS);
    }
    return flags;
}

/* Writes health lines into `room` one after the other, and returns the note that carries them. */
struct note health_encode(const struct health_line *lines, unsigned count, uint8_t *room)
{
    uint8_t *p = room;

    for (const struct health_line *line = lines; line < lines + count; line++, p += HEALTH_LINE_SIZE) {
        memset(p, 0, HEALTH_LINE_SIZE);
        put64(p + OFF_ID, line->id);
        put32(p + OFF_FLAGS, line->flags);
        put32(p + OFF_AGE, line->age_ms);
        put32(p + OFF_FLUSH, line->flush_us);
        put32(p + OFF_REPLACE_AFTER, line->replace_after_ms);
        put64(p + OFF_CLOCK, (uint64_t)line->clock_ms);
        put64(p + OFF_DISK_FREE, line->disk_free_bytes);
        put64(p + OFF_DISK, line->disk_bytes);
        put32(p + OFF_WRITE_LOCK, line->write_lock_ms);
        put32(p + OFF_AWAITED_LOCKS, line->awaited_locks);
        put32(p + OFF_PROGRAM_STATE, line->program_state);
        put32(p + OFF_USED_LOCKS, line->used_locks);
        p[OFF_CONDITION] = line->condition;
        p[OFF_REFUSES_KEY] = line->refuses_key;
        p[OFF_LACKS_STARTS] = line->lacks_starts;
        p[OFF_N_KEYS] = line->n_keys;
        memcpy(p + OFF_KEYS, line->keys, sizeof line->keys);
        put64(p + OFF_DATABASE, line->database);
        put64(p + OFF_STARTS_HASH, line->starts_hash);
        put64(p + OFF_UNHEARD, line->unheard);
        put32(p + OFF_UNHEARD_MS, line->unheard_ms);
        p[OFF_PINGS] = line->pings;
    }
    return (struct note){
        .kind = RPC_HEALTH, .num[0] = HEALTH_LINE_SIZE, .data = room, .data_len = count * HEALTH_LINE_SIZE};
}

/* Reads the line at this position of a note. False: the note has no such line. */
bool health_decode(const struct note *note, unsigned position, struct health_line *out)
{
    const uint8_t *p;

    /* num[0] is the size of the sender's lines. Those of a newer release may be longer. */
    if (note->num[0] < HEALTH_LINE_SIZE || position >= note->data_len / note->num[0]) {
        return false;
    }
    p = note->data + position * note->num[0];
    *out = (struct health_line){.id = get64(p + OFF_ID),
        .flags = get32(p + OFF_FLAGS),
        .age_ms = get32(p + OFF_AGE),
        .flush_us = get32(p + OFF_FLUSH),
        .replace_after_ms = get32(p + OFF_REPLACE_AFTER),
        .clock_ms = (int64_t)get64(p + OFF_CLOCK),
        .disk_free_bytes = get64(p + OFF_DISK_FREE),
        .disk_bytes = get64(p + OFF_DISK),
        .write_lock_ms = get32(p + OFF_WRITE_LOCK),
        .awaited_locks = get32(p + OFF_AWAITED_LOCKS),
        .program_state = get32(p + OFF_PROGRAM_STATE),
        .used_locks = get32(p + OFF_USED_LOCKS),
        .condition = p[OFF_CONDITION],
        .refuses_key = p[OFF_REFUSES_KEY],
        .lacks_starts = p[OFF_LACKS_STARTS],
        .n_keys = p[OFF_N_KEYS],
        .database = get64(p + OFF_DATABASE),
        .starts_hash = get64(p + OFF_STARTS_HASH),
        .pings = p[OFF_PINGS],
        .unheard = get64(p + OFF_UNHEARD),
        .unheard_ms = get32(p + OFF_UNHEARD_MS)};
    memcpy(out->keys, p + OFF_KEYS, sizeof out->keys);
    return true;
}

struct note health_encode_starts(uint64_t member, const void *bytes, size_t size)
{
    return (struct note){.kind = RPC_HEALTH, .num[1] = member, .data = bytes, .data_len = (uint32_t)size};
}

uint64_t health_starts_member(const struct note *note)
{
    return note->num[0] == 0 ? note->num[1] : 0;
}
