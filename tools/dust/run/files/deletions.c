#include "tools/dust/run/files/deletions.h"

#include <time.h>

#include "tools/dust/run/files/same_disk.h"
#include "vfs/util/clock.h"

static void note_mount(struct sync *s, const char *key, void *unused)
{
    (void)unused;
    sql_run(&s->manifest, "REPLACE INTO mount VALUES(?)", "k", key);
}

void deletions_note_stop(struct sync *s)
{
    sql_script(&s->manifest, "DELETE FROM stop; DELETE FROM mount");
    if (paths_visit_mounts(s, note_mount, NULL)) {
        sql_run(&s->manifest, "INSERT INTO stop VALUES(?, ?)", "ii", s->local.seq, clock_ns(CLOCK_REALTIME));
    }
}

bool deletions_settle(struct sync *s, const struct sync_directory *d, struct follow *f)
{
    sqlite3_stmt *row;

    if (!sql_run(&s->manifest, "SELECT 1 FROM stop WHERE seq = ?", "i", s->local.seq) ||
        same_disk_is_emptied(s, d->key, d->path)) {
        return false;
    }

    /* A new mount hides files just as a missing one does. */
    if (!paths_visit_mounts(s, note_mount, NULL)) {
        return false;
    }
    row = sql_query(&s->manifest, "SELECT path FROM mount WHERE " BELOW_KEY " ORDER BY path", "k", d->key);
    for (; row != NULL; row = sql_next(&s->manifest, row)) {
        const char *key = sql_text(row, 0);
        char path[FULL_PATH_SIZE];
        struct stat st;

        /* Another file system is skipped, so the store keeps what that covers (paths_may_enter). */
        if (lstat(paths_full(s, key, path), &st) == 0 && S_ISDIR(st.st_mode) && st.st_dev != d->st.st_dev) {
            continue;
        }
        if (!same_disk_has_same_file(s, key, path) || same_disk_is_emptied(s, key, path)) {
            follow_restore_missing(s, key, f);
        }
    }

    /* An entry that this member has never written out needs its directory back. */
    return !f->out.lacks_parent;
}
