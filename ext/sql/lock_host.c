#include "ext/sql/lock_host.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "raft/node/lock_calls.h"
#include "vfs/store/lock_tokens.h"
#include "vfs/util/clock.h"
#include "vfs/util/off_stack.h"

/* Answers LOCK_CALL_READ. Its argument is unused, but version 0.8.0 sends and expects one. */
static int read_locks(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    OFF_STACK(uint8_t, bytes, LOCK_TABLE_BYTES_MAX);
    struct node_locks *locks;
    int rv = node_locks(h->node, &locks, e);

    (void)args;
    if (rv == DUST_OK) {
        struct cell *c = row_new(out);

        cell_int(&c[0], locks->member);
        cell_int(&c[1], locks->index);
        cell_int(&c[2], locks->election_ms);
        cell_blob(out, &c[3], bytes, lock_table_encode(&locks->table, bytes));
    }
    free(locks);
    return rv;
}

/* Answers LOCK_CALL_ROUND. An age is sent, because a client process may be in another time namespace. */
static int send_round(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    bool is_probe = cell_get_int(&args[1]) != 0;
    uint64_t ms;
    int rv = node_lock_round(h->node, (uint64_t)cell_get_int(&args[0]), is_probe, &ms, e);
    struct cell *c = row_new(out);

    if (rv == DUST_OK && (is_probe || ms != 0)) {
        cell_int(c, is_probe ? ms : clock_boot_ms() - ms);
    }
    return rv;
}

static int share_progress(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    uint64_t progress = (uint64_t)cell_get_int(&args[1]);
    int rv = node_lock_progress(h->node, (uint64_t)cell_get_int(&args[0]), &progress, e);

    cell_int(row_new(out), progress);
    return rv;
}

const struct callable lock_calls[LOCK_CALLS] = {
    [LOCK_CALL_READ] = {"dust read locks", 1, 4, read_locks, false},
    [LOCK_CALL_ROUND] = {"dust lock round", 2, 1, send_round, false},
    [LOCK_CALL_PROGRESS] = {"dust lock progress", 2, 1, share_progress, false},
};

/* ---- for users ---- */

/* Names a lock's state for users. Only its holder can tell that it has expired, by the time of the last renewal that a
 * majority has confirmed. */
static const char *state_of(const struct node_locks *locks, unsigned i)
{
    const struct lock_row *row = &locks->table.rows[i];

    if (row->state == LOCK_PAUSED) {
        return "paused";
    }
    if (lock_is_of_connection(row)) {
        return "connection";
    }
    if (lock_is_moving(row)) {
        return "moving";
    }
    return row->member == locks->member && clock_boot_ms() - locks->confirmed_ms[i] > lock_stop_after_ms(row->lease_ms)
               ? "expired"
               : "held";
}

/* Fills dust_locks with a row for each named lock, from this member's copy of the table. */
int lock_fill_table(struct hosted *h, const struct cell *args, struct rows *r, struct err *e)
{
    struct node_locks *locks;
    int rv = node_locks(h->node, &locks, e);

    (void)args;
    for (unsigned i = 0; rv == DUST_OK && i < locks->table.n; i++) {
        const struct lock_row *row = &locks->table.rows[i];
        time_t seconds = (time_t)(row->since_us / 1000000);
        struct cell *c = row_new(r);
        char since[32];
        struct tm tm;

        cell_text(r, &c[0], row->name);
        cell_int(&c[1], row->member);
        cell_text(r, &c[2], locks->addresses[i]);
        cell_int(&c[3], row->member == locks->member);
        cell_text(r, &c[4], state_of(locks, i));
        cell_int(&c[5], row->token);
        if (gmtime_r(&seconds, &tm) != NULL && strftime(since, sizeof since, "%Y-%m-%dT%H:%M:%SZ", &tm) != 0) {
            cell_text(r, &c[6], since);
        }
        if (row->next != 0 && !lock_is_of_connection(row)) {
            cell_int(&c[7], row->next);
        }
    }
    free(locks);
    return rv;
}

/* Returns the table of locks, to be freed, or NULL. The status has to answer even if the event loop is stuck, so that
 * is asked only if there is a lock. */
static struct node_locks *locks_if_any(struct hosted *h)
{
    struct node_locks *locks = NULL;
    struct err e;

    if (lock_tokens_has_any(h->db->store)) {
        (void)node_locks(h->node, &locks, &e);
    }
    return locks;
}

void lock_add_status(struct hosted *h, struct rows *r)
{
    struct node_locks *locks = locks_if_any(h);

    for (unsigned i = 0; locks != NULL && i < locks->table.n; i++) {
        char text[ADDRESS_TEXT_MAX + LOCK_NAME_SIZE];
        struct cell *c = row_new(r);

        snprintf(text, sizeof text, "lock:%s", locks->table.rows[i].name);
        cell_text(r, &c[0], text);
        snprintf(text, sizeof text, "%s, member %llu (%s)", state_of(locks, i),
            (unsigned long long)locks->table.rows[i].member, locks->addresses[i]);
        cell_text(r, &c[1], text);
    }
    free(locks);
}

unsigned lock_count_own(struct hosted *h)
{
    struct node_locks *locks = locks_if_any(h);
    unsigned count = 0;

    for (unsigned i = 0; locks != NULL && i < locks->table.n; i++) {
        count += locks->table.rows[i].member == locks->member && locks->table.rows[i].state != LOCK_RESERVED;
    }
    free(locks);
    return count;
}
