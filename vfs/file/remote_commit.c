/* Commits by way of the process that hosts the member: see remote.h. A host that ends may have seen the transaction, or not:
 * the same one, with the same id, is put to the next, until one says what has come of it. */
#include "vfs/file/remote_impl.h"

#include <poll.h>

#include "vfs/file/file.h"
#include "vfs/ipc/attachment.h"
#include "vfs/ipc/intake.h"
#include "vfs/util/clock.h"
#include "vfs/util/wait_scope.h"

/* A slot for the version to come, in the store of the host as it is now. */
static int have_next_slot(struct dfile *f, struct store **of, uint32_t *slot, struct err *e)
{
    struct store *now = database_bound(f->db);
    int rv = DUST_OK;

    if (f->next_store != NULL && f->next_store != now) {
        store_slot_give(f->next_store, f->next_slot);
        store_close(f->next_store);
        f->next_store = NULL;
    }
    if (f->next_store == NULL) {
        rv = store_slot_take(now, &f->next_slot, e);
        f->next_store = rv == DUST_OK ? store_ref(now) : NULL;
    }
    store_close(now);
    *of = f->next_store;
    *slot = f->next_slot;
    return rv;
}

/* Time counts from the last part that was taken: a large transaction is longer on its way than a host is waited for. */
static int send_commit(struct dfile *f, const struct sealed *sealed, uint32_t slot, bool again, uint64_t *until)
{
    uint8_t head[LINK_HELD_MAX];
    struct pack k = {.p = head, .room = sizeof head};
    int rv = DUST_OK;

    f->remote.link.number++;
    pack_uint(&k, slot, 4);
    pack_uint(&k, store_offer(f->next_store, slot), 8);
    pack_uint(&k, sealed->n_parts, 4);
    pack_uint(&k, (again ? 1u : 0u) | (f->remote.old_turn ? 2u : 0u), 1);
    pack_bytes(&k, sealed->parent.b, sizeof sealed->parent.b);
    pack_bytes(&k, sealed->id.b, sizeof sealed->id.b);
    link_hold(&f->remote.link, LINK_COMMIT, k.p, k.n);
    for (uint32_t i = 0; rv == DUST_OK && i < sealed->n_parts; i++) {
        uint64_t now = clock_ms();

        *until = i != 0 && *until < now + f->db->options.timeout_ms ? now + f->db->options.timeout_ms : *until;
        rv = link_send(&f->remote.link, LINK_PART, NULL, 0, sealed->parts[i].data, sealed->parts[i].len, *until);
        rv = rv == DUST_OK ? rv : remote_lost(f);
    }
    return rv;
}

/* The host's answer (*known), or none: as `answer`. */
static int wait_done(struct dfile *f, bool *known, uint64_t *after, uint64_t until, struct err *e)
{
    uint32_t number = f->remote.link.number;
    struct link_done d;
    struct link_msg m;
    int rv = remote_answer(f, number, &m, until);

    if (rv != DUST_OK) {
        return rv;
    }
    remote_no_turn(f); /* it was passed on when the transaction was staged */
    if (!link_get_done(&m, &d)) {
        return remote_lost(f);
    }
    *after = d.after != 0 ? d.after : *after;
    if (d.code == DUST_OK) {
        *known = true;
        f->next_snap = (struct snap){.seq = d.seq, .n_pages = d.n_pages, .slot = f->next_slot};
        return DUST_OK;
    }
    err_set(e, d.code, "%.*s", (int)d.text_len, d.text);
    *known = d.code != DUST_CLOSED; /* it is ending */
    return *known ? d.code : remote_lost(f);
}

/* One try. *again: it may have been seen by a host. *known: what is returned is its outcome; otherwise it says what stood
 * in the way, DUST_CLOSED: a change of the host. */
static int commit_once(struct dfile *f, const struct sealed *sealed, bool *again, bool *known, uint64_t *after,
    uint64_t *until, struct err *e)
{
    struct pack none = {.p = NULL};
    struct store *of;
    uint32_t slot;
    int rv = remote_connected(f, *until, e);

    *known = false;
    if (rv == DUST_CLOSED) { /* the member is none any more */
        *known = true;
        return *again ? err_set(e, DUST_UNKNOWN, "%s", database_left_text(f->db)) : rv;
    }
    if (rv != DUST_OK && rv != DUST_EXISTS) {
        return rv;
    }
    if (have_next_slot(f, &of, &slot, e) != DUST_OK) {
        return e->code;
    }
    if (store_attached(of) != (rv == DUST_OK)) {
        return DUST_CLOSED;
    }
    if (rv == DUST_EXISTS) {
        *known = true;
        return intake_here(f->db, sealed, *again, f->remote.old_turn, slot, &f->next_snap, after, *until, e);
    }
    rv = send_commit(f, sealed, slot, *again, until);
    *again = true;
    if (rv == DUST_OK) {
        uint64_t since = clock_ms();
        bool extended;

        /* Progress under a host that has ended counts too: the next host gets the rest of the time. */
        do {
            bool timed_out;
            uint64_t later;

            rv = wait_done(f, known, after, *until, e);
            timed_out = rv == DUST_BUSY && !*known && clock_ms() >= *until;
            later = store_patience(of, timed_out ? since : 0, f->db->options.timeout_ms);
            extended = timed_out && later > *until;
            *until = later > *until ? later : *until;
        } while (extended);
    }
    if (rv == DUST_BUSY && !*known) {
        f->remote.link.number++;
        remote_say(f, LINK_ABANDON, &none, clock_ms() + SPARE_MS);
        *known = true;
        return COMMIT_PENDING;
    }
    if (rv != DUST_OK && !*known && rv != DUST_CLOSED) {
        remote_disconnect(f); /* the answer cannot be taken in */
    }
    return rv;
}

int remote_commit(struct dfile *f, struct sealed *sealed, uint64_t *after, struct err *e)
{
    uint64_t until = clock_ms() + f->db->options.timeout_ms;
    bool again = false, known;
    int rv;

    *after = store_applied(f->store);
    for (;;) {
        f->remote.resent = again;
        rv = commit_once(f, sealed, &again, &known, after, &until, e);
        if (known || wait_is_over(until) || (rv != DUST_CLOSED && !again)) {
            break;
        }
        if (rv != DUST_CLOSED) {
            poll(NULL, 0, AGAIN_MS); /* of memory, or of files, or of slots there is none, now */
        }
    }
    if (!known) {
        rv = again               ? COMMIT_PENDING
             : rv == DUST_CLOSED ? err_set(e, DUST_BUSY, "this member's host process has exited")
                                 : rv;
    }
    sealed_free(sealed);
    if (f->remote.turn || f->remote.old_turn) {
        remote_pass_turn(f);
    }
    if (rv != DUST_OK && f->next_store != NULL) {
        struct snap staged = {.slot = f->next_slot};

        store_unpin(f->next_store, &staged); /* the host may have made it hold the version */
    }
    return rv;
}
