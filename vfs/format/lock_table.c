#include "vfs/format/lock_table.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "vfs/util/bytes.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"

enum { OFF_MEMBER = 0, OFF_TOKEN = 8, OFF_SINCE = 16, OFF_NEXT = 24, OFF_LEASE = 32, OFF_STATE = 36 };

bool lock_name_is_valid(const char *name)
{
    size_t n = strspn(name, NAME_CHARACTERS);

    return n > 0 && n < LOCK_NAME_SIZE && name[n] == '\0';
}

struct lock_row *lock_table_find(struct lock_table *t, const char *name)
{
    for (unsigned i = 0; i < t->n; i++) {
        if (strcmp(t->rows[i].name, name) == 0) {
            return &t->rows[i];
        }
    }
    return NULL;
}

struct lock_row *lock_table_add(struct lock_table *t, const char *name)
{
    struct lock_row *row = t->n < LOCKS_MAX ? &t->rows[t->n++] : NULL;

    if (row != NULL) {
        *row = (struct lock_row){.state = LOCK_HELD};
        snprintf(row->name, sizeof row->name, "%s", name);
    }
    return row;
}

void lock_table_remove(struct lock_table *t, struct lock_row *row)
{
    assert(row >= t->rows && row < t->rows + t->n);
    *row = t->rows[--t->n];
}

/* Writes the number of rows, and then for each its name, with a length byte, and its fixed fields. */
size_t lock_table_encode(const struct lock_table *t, uint8_t out[LOCK_TABLE_BYTES_MAX])
{
    uint8_t *p = out;

    *p++ = (uint8_t)t->n;
    for (const struct lock_row *row = t->rows; row < t->rows + t->n; row++, p += LOCK_ROW_FIXED_BYTES) {
        uint8_t n = (uint8_t)strlen(row->name);

        assert(lock_name_is_valid(row->name) && row->state <= LOCK_PAUSED); /* or no member could decode it */
        *p++ = n;
        memcpy(p, row->name, n);
        p += n;
        put64(p + OFF_MEMBER, row->member);
        put64(p + OFF_TOKEN, row->token);
        put64(p + OFF_SINCE, row->since_us);
        put64(p + OFF_NEXT, row->next);
        put32(p + OFF_LEASE, row->lease_ms);
        p[OFF_STATE] = (uint8_t)row->state;
    }
    return (size_t)(p - out);
}

/* Returns the bytes of the row, or 0 if there is no valid one. */
static size_t decode_row(const uint8_t *p, size_t len, struct lock_row *row)
{
    size_t n = len > 0 ? *p++ : 0;

    if (n >= LOCK_NAME_SIZE || len < 1 + n + LOCK_ROW_FIXED_BYTES || p[n + OFF_STATE] > LOCK_PAUSED) {
        return 0;
    }
    *row = (struct lock_row){.member = get64(p + n + OFF_MEMBER),
        .token = get64(p + n + OFF_TOKEN),
        .since_us = get64(p + n + OFF_SINCE),
        .next = get64(p + n + OFF_NEXT),
        .lease_ms = get32(p + n + OFF_LEASE),
        .state = (enum lock_state)p[n + OFF_STATE]};
    memcpy(row->name, p, n);
    return strlen(row->name) == n && lock_name_is_valid(row->name) ? 1 + n + LOCK_ROW_FIXED_BYTES : 0;
}

bool lock_table_decode(const uint8_t *bytes, size_t len, struct lock_table *out)
{
    size_t at = 1, used = 1;

    out->n = 0;
    if (len == 0 || bytes[0] > LOCKS_MAX) {
        return false;
    }
    for (unsigned i = 0; i < bytes[0] && used != 0; i++, at += used) {
        used = decode_row(bytes + at, len - at, &out->rows[i]);
    }
    out->n = used != 0 && at == len ? bytes[0] : 0;
    return used != 0 && at == len;
}
