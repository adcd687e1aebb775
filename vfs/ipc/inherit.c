/* The turn that a new host has from the one before: kept for the process that had it, and then for those who had sent
 * transactions that were not agreed, and will send them again. */
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "vfs/db/database.h"
#include "vfs/ipc/attachment.h"

void database_look_at_old(struct database *db, struct old_turn *out)
{
    struct head_info head, agreed;
    char pages[PATH_MAX + 16];
    struct store *old;

    memset(out, 0, sizeof *out);
    snprintf(pages, sizeof pages, "%s/pages", db->dir);
    if (store_attach(&old, pages, 0, NULL) != DUST_OK) {
        return; /* there was none, or it has left nothing */
    }
    out->owner = store_turn_of(old, &out->slot);
    store_head(old, &head);
    store_agreed(old, &agreed);
    out->awaited = head.seq != agreed.seq && store_has_guests(old) ? head.id : (struct vid){{0}};
    store_close(old);
}

void database_inherit_turn(struct database *db, const struct old_turn *old)
{
    uint32_t owner = attachment_claimed(db, old->owner, old->slot) ? old->owner : 0;

    db->awaited = old->awaited;
    store_set_turn_of(db->store, owner, old->slot); /* for the next one, if this one ends before it is taken up */
    owner = owner != 0 || vid_none(&db->awaited) ? owner : RESERVED_FOR_SENT;
    if (owner != 0) {
        atomic_store(&db->reserved_for, owner);
        turn_ask(&db->turn, &db->reserved, 0);
    }
}

void database_unreserve_turn(struct database *db, uint32_t owner)
{
    uint32_t next = owner == RESERVED_FOR_SENT || vid_none(&db->awaited) ? 0 : RESERVED_FOR_SENT;

    if (owner == 0 || !atomic_compare_exchange_strong(&db->reserved_for, &owner, next)) {
        return;
    }
    if (owner != RESERVED_FOR_SENT) {
        store_set_turn_of(db->store, 0, 0);
    }
    if (next == 0) {
        turn_drop(&db->turn, &db->reserved);
    }
}
