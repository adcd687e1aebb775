/* Which page store a member's file reads: that of the process that hosts the member, which may become another one.
 *
 * A file changes stores only while it holds no snapshot. If the host has ended, taking one waits for the next host. */
#include "vfs/file/file.h"

#include <stdlib.h>

#include "vfs/file/interrupt.h"
#include "vfs/ipc/attachment.h"
#include "vfs/util/clock.h"

/* Another process may take over from the one that hosts the member. */
#define TAKEOVER_MS 8000u

void file_unbind(struct dfile *f)
{
    if (f->next_store != NULL) {
        store_slot_give(f->next_store, f->next_slot);
        store_close(f->next_store);
        f->next_store = NULL;
    }
    for (int i = 0; f->store != NULL && i < 2; i++) {
        if (f->has_slot[i]) {
            store_slot_give(f->store, f->slot[i]);
            f->has_slot[i] = false;
        }
    }
    store_close(f->store);
    f->store = NULL;
    ahead_deinit(&f->ahead);
    pagecache_user_deinit(&f->cached);
    free(f->spare_page);
    f->spare_page = NULL;
}

void file_bind_now(struct dfile *f)
{
    struct store *s;

    if (f->store != NULL && f->db->attachment == NULL) {
        return; /* it has always been the same */
    }
    s = database_bound(f->db);
    if (s == f->store) {
        store_close(s);
        return;
    }
    file_unbind(f);
    f->store = s;
    f->n_bound++;
    f->pager_seq = f->pager_seq != 0 ? UINT64_MAX : 0; /* numbers of another store */
}

void file_bind(struct dfile *f)
{
    if (f->snap.seq == 0) {
        file_bind_now(f);
        if (store_attached(f->store)) {
            (void)file_take_slot(f, 0); /* without one, the turn is not kept when the host ends */
        }
    }
}

int file_refuse_left(struct dfile *f)
{
    stuck_sign_note_refusal(&f->stuck_sign, f->db);
    return file_refuse(f, DUST_CLOSED, database_left_text(f->db));
}

static int await_host(struct dfile *f, uint64_t until_ms, uint32_t *generation, uint32_t *owner, struct err *e)
{
    INTERRUPTIBLE(f);

    return attachment_wait(f->db, until_ms, generation, owner, e);
}

int file_pin(struct dfile *f)
{
    uint64_t until = clock_coarse_ms() + TAKEOVER_MS;

    for (;;) {
        uint32_t generation, owner;
        struct err e;
        int rv;

        file_bind_now(f);
        rv = file_take_slot(f, 0);
        if (rv != SQLITE_OK) {
            return rv;
        }
        if (!store_attached(f->store) || store_slot_is(f->store, f->slot[0], store_owner(f->store))) {
            store_pin(f->store, f->slot[0], &f->snap);
            if (store_state(f->store) == STORE_LIVE) {
                return SQLITE_OK;
            }
            store_unpin(f->store, &f->snap);
        }
        if (store_state(f->store) == STORE_LEFT) {
            return file_refuse_left(f);
        }
        rv = await_host(f, until, &generation, &owner, &e);
        if (rv != DUST_OK && rv != DUST_EXISTS) {
            return file_fail(f, &e, false);
        }
        if (rv == DUST_EXISTS && !store_attached(f->store)) {
            stuck_sign_note_refusal(&f->stuck_sign, f->db);
            return file_refuse(f, DUST_CLOSED, "another process now hosts this member: restart this program");
        }
        if (rv == DUST_OK && clock_ms() >= until) {
            return file_refuse(
                f, DUST_BUSY, "this member's host process has exited, and no other process has taken over yet");
        }
        if (rv == DUST_OK) {
            attachment_lost(f->db, generation);
        }
    }
}
