#include "raft/health/replaced_file.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "raft/health/backup_copy.h"
#include "vfs/ipc/attachment.h"
#include "vfs/util/data_dir.h"
#include "vfs/util/fd.h"

bool replaced_is_used(const char *path)
{
    int fd = fd_high(open(DATA_DIR(path), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    bool used = fd >= 0 ? users_of_directory(fd) : errno != ENOENT;

    if (fd >= 0) {
        close(fd);
    }
    return used;
}

/* The header is read again if a checkpoint has ended meanwhile. */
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
