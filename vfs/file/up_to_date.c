#include "vfs/file/up_to_date.h"

#include <poll.h>
#include <strings.h>

#include "vfs/file/file.h"
#include "vfs/ipc/attachment.h"

#define READER_WAIT_MS 10 /* most reads end sooner */

bool file_is_behind(struct dfile *f)
{
    struct head_info base, head;
    struct store *store;

    if (f->forked || atomic_load(&f->db->left)) {
        return false;
    }
    store = database_bound(f->db);
    store_base(store, &base);
    store_agreed(store, &head);
    store_close(store);
    return !vid_equal(&base.id, &head.id);
}

/* Waits for the plain readers of the file to finish, and returns whether they have. The member's checkpoint would wait
 * for seconds, and keep new readers out meanwhile. */
static bool readers_have_left(struct dfile *f, bool uses_busy_handler)
{
    for (int waited_ms = 0; applock_has_plain_reader(&f->db->users.file); waited_ms++) {
        if (waited_ms < READER_WAIT_MS) {
            poll(NULL, 0, 1);
        } else if (!uses_busy_handler || f->busy == NULL || f->busy(f->busy_arg) == 0) {
            return false;
        }
    }
    return true;
}

int file_bring_up_to_date(struct dfile *f, bool uses_busy_handler, struct err *e)
{
    if (f->lib->host->checkpoint == NULL || !file_is_behind(f)) {
        return DUST_OK;
    }
    if (!readers_have_left(f, uses_busy_handler)) {
        return err_set(e, DUST_BUSY,
            "database is locked: a program without dust is reading %s, which holds the checkpoint back. Try again "
            "when it has finished",
            f->db->path);
    }
    return f->lib->host->checkpoint(f, e);
}

static bool is_mode(const char *text, const char *mode)
{
    return text != NULL && strcasecmp(text, mode) == 0;
}

int file_checkpoint_in_mode(struct dfile *f, const char *mode, struct err *e)
{
    bool is_passive = !is_mode(mode, "full") && !is_mode(mode, "restart") && !is_mode(mode, "truncate");
    int rv;

    if (f->lock != SQLITE_LOCK_NONE || is_mode(mode, "noop")) {
        return DUST_OK; /* SQLite refuses a checkpoint within a transaction */
    }
    if (f->options.read_only) {
        return DUST_OK; /* such a connection writes no file */
    }
    rv = file_bring_up_to_date(f, !is_passive, e);
    return is_passive && (rv == DUST_BUSY || rv == DUST_AGAIN) ? DUST_OK : rv;
}
