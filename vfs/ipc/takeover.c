#include "vfs/ipc/takeover.h"

#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "vfs/ipc/attachment.h"
#include "vfs/paths/data_dir.h"
#include "vfs/store/lock_info.h"

/* What the previous host process left in its page store. */
struct previous_host {
    uint32_t owner;     /* the client process that held the write lock; 0 if none did */
    uint32_t slot;      /* the reader slot of that client's connection */
    struct vid awaited; /* the newest uncommitted version that a client will resend; all zeros if there is none */
};

/* The kernel grants a lease only on a file that no other descriptor or mapping has. */
static bool is_known_to_be_unused(const char *pages)
{
    int fd = open(pages, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    bool is_unused = fd >= 0 && fcntl(fd, F_SETSIG, SIGURG) == 0 && fcntl(fd, F_SETLEASE, F_WRLCK) == 0;

    if (fd >= 0) {
        (void)fcntl(fd, F_SETLEASE, F_UNLCK); /* a child of fork() may share the descriptor */
        close(fd);
    }
    return is_unused;
}

/* The previous page store keeps the name `pages` until database_supersede gives that name to the new one. */
static void read_previous_host(const char *pages, struct previous_host *out)
{
    struct head_info head, committed;
    struct store *old;

    memset(out, 0, sizeof *out);
    if (is_known_to_be_unused(pages) || store_attach(&old, pages, 0, NULL) != DUST_OK) {
        return; /* the previous host process has left no client, or no page store */
    }
    out->owner = store_turn_of(old, &out->slot);
    store_head(old, &head);
    store_agreed(old, &committed);
    out->awaited = head.seq != committed.seq && store_has_guests(old) ? head.id : (struct vid){{0}};
    store_close(old);
}

static void reserve_write_lock(struct database *db, const struct previous_host *previous)
{
    uint32_t owner = attachment_claimed(db, previous->owner, previous->slot) ? previous->owner : 0;

    db->awaited = previous->awaited;
    /* Record the holder for the next host process, in case this one ends before the client uses its reservation. */
    store_set_turn_of(db->store, owner, previous->slot);
    if (owner == 0 && !vid_none(&db->awaited)) {
        owner = RESERVED_FOR_SENT;
    }
    if (owner != 0) {
        atomic_store(&db->reserved_for, owner);
        turn_ask(&db->turn, &db->reserved, 0);
    }
}

/* Creates this host process's page store, and reserves the write lock for the transactions that the previous one has
 * left unfinished. */
int database_host(struct database *db, struct err *e)
{
    const char *new_pages = DATA_IN(db->dir, DATA_PAGES ".new"), *old_pages = DATA_IN(db->dir, DATA_PAGES);
    struct previous_host previous;
    int rv;

    /* The new store has a temporary name until database_supersede gives it that of the old one. */
    db->named = false;
    read_previous_host(old_pages, &previous);
    rv = store_open(&db->store, new_pages, e);
    if (rv == DUST_FULL && store_remove(old_pages, NULL) == DUST_OK) { /* the old store may have used up the space */
        rv = store_open(&db->store, new_pages, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    lock_info_init(db->store, db->options.turn_timeout_ms, db->options.lock_timeout_ms);
    reserve_write_lock(db, &previous);
    if (db->attachment == NULL) {
        db->bound = store_ref(db->store);
    }
    return DUST_OK;
}

/* Creates a database object with this process as its host. It fails if another process has the host lock. */
int database_new(
    struct database **out, sqlite3_vfs *base, const char *path, const struct database_options *opt, struct err *e)
{
    struct database *db;
    int rv = database_prepare(&db, base, path, opt, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = hostlock_take(&db->lock, db->dir, e);
    if (rv == DUST_OK) {
        rv = database_host(db, e);
    }
    if (rv != DUST_OK) {
        database_free(db);
        return rv;
    }
    *out = db;
    return DUST_OK;
}

void takeover_end_reservation(struct database *db, uint32_t owner)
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
