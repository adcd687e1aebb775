/* The file has the id of the boot in which the pause was last seen, or is empty for `dust setup`. */
#include "tools/dust/run/files/kept_edits.h"

#include <fcntl.h>
#include <unistd.h>

#include "ext/util/folder.h"
#include "tools/dust/run/files/manifest.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/sync_names.h"

static const char *path_of(const char *first, const char *lock, char out[DATA_PATH_SIZE])
{
    return data_file(out, DATA_PATH_SIZE, first, SYNC_FILE_PREFIX "%s.edits", lock);
}

/* Creates the file which says that local edits are to be kept. It is written under another name first, because an empty
 * one would stand for `dust setup`. */
bool kept_edits_begin(const char *first, const char *lock, enum edits kind)
{
    char path[DATA_PATH_SIZE], fresh[DATA_PATH_SIZE + 8], boot[BOOT_ID_SIZE];
    size_t size = kind == EDITS_IN_PAUSE ? sizeof boot : 0;
    bool is_written;
    int fd;

    manifest_read_boot_id(boot);
    snprintf(fresh, sizeof fresh, "%s.new", path_of(first, lock, path));
    fd = ownership_open(fresh, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    is_written = write(fd, boot, size) == (ssize_t)size && fsync(fd) == 0;
    close(fd);
    return is_written && rename(fresh, path) == 0 && folder_flush_parent(path, NULL) == DUST_OK;
}

void kept_edits_end(const char *first, const char *lock)
{
    char path[DATA_PATH_SIZE];

    if (unlink(path_of(first, lock, path)) == 0) {
        (void)folder_flush_parent(path, NULL);
    }
}

/* Decides whether the local files outrank the store, because a pause or `dust setup` has allowed edits here. */
bool kept_edits_apply(const struct sync *s)
{
    char path[DATA_PATH_SIZE], noted[BOOT_ID_SIZE] = "", boot[BOOT_ID_SIZE];
    ssize_t size;
    int fd;

    /* If another member has been the holder since, the program may have changed the files there. */
    if (s->stored.holder != s->member) {
        return false;
    }
    fd = open(path_of(s->settings->first, s->settings->lock, path), O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    size = read(fd, noted, sizeof noted - 1);
    close(fd);
    manifest_read_boot_id(boot);

    /* An empty file is that of `dust setup`, and always counts. That of a pause counts only if no power loss can have
     * damaged the files. */
    return size == 0 || s->local.is_complete || (boot[0] != '\0' && strcmp(noted, boot) == 0);
}
