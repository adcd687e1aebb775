#include "raft/health/replaced_file.h"

#include "raft/health/backup_copy.h"
#include "vfs/ipc/attachment.h"

/* Decides whether the file at the member's path has a version that the page store does not account for. The header is
 * read again if a checkpoint has ended meanwhile. */
bool replaced_file_has_other_version(struct database *db, struct file_facts *file)
{
    struct store *store = database_bound(db);
    struct head_info before, base, head;
    bool is_known;

    do {
        store_base(store, &before);
        *file = unmark_inspect(db->base, db->path);
        store_agreed(store, &head);
        is_known = store_stands_on(store, &file->id) || vid_equal(&file->id, &head.id);
        store_base(store, &base);
    } while (base.seq != before.seq);
    store_close(store);
    if (file->kind == FILE_MARKED) {
        return !is_known;
    }
    return file->kind != FILE_OTHER && base.n_pages != 0; /* a corrupt header is for the repair */
}

bool replaced_file_is_found(struct database *db)
{
    struct file_facts file;

    return replaced_file_has_other_version(db, &file) || (file.kind == FILE_MARKED && backup_copy_is(db, &file.id));
}
