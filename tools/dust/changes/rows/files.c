#include "tools/dust/changes/rows/files.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/changes/rows/decoder.h"
#include "tools/dust/changes/rows/memory_parents.h"
#include "vfs/util/fd.h"

struct open_file {
    const char *path;
    int fd;
    struct db_version version;
};

static int read_file(void *user, uint64_t offset, void *out, size_t len, struct err *e)
{
    const struct open_file *f = user;
    ssize_t n = pread(f->fd, out, len, (off_t)offset);

    return n == (ssize_t)len ? DUST_OK : err_sys(e, n < 0 ? errno : EIO, "cannot read %s", f->path);
}

static int open_file(struct open_file *f, struct err *e)
{
    struct stat st;

    f->version = (struct db_version){0, read_file, f};
    if (f->path == NULL) {
        return DUST_OK;
    }
    f->fd = open(f->path, O_RDONLY | O_CLOEXEC);
    if (f->fd < 0 || fstat(f->fd, &st) != 0) {
        return err_sys(e, errno, "cannot open %s", f->path);
    }
    f->version.size = (uint64_t)st.st_size;
    return DUST_OK;
}

/* Reports the differences between two database files, using a decoder of its own. */
int compare_files(const char *before, const char *after, unsigned flags, const char *temp_dir,
    const struct change_sink *sink, struct err *e)
{
    struct open_file old = {.path = before, .fd = -1}, new = {.path = after, .fd = -1};
    struct buffer parents = {.data = NULL};
    struct tracked_db db = {.parents = memory_parents(&parents),
        .shows_internal = (flags & COMPARE_SHOWS_INTERNAL) != 0,
        .pairs_by_declared_key = (flags & COMPARE_BY_DECLARED_KEY) != 0,
        .shows_renumbered = (flags & COMPARE_SHOWS_RENUMBERED) != 0};
    struct decoder *decoder = decoder_new(temp_dir);
    int rv = decoder != NULL ? open_file(&old, e) : out_of_memory(e);

    if (rv == DUST_OK) {
        rv = open_file(&new, e);
    }
    if (rv == DUST_OK) {
        rv = decoder_compare(decoder, &db, &old.version, &new.version, NULL, sink, e);
    }
    fd_close(old.fd);
    fd_close(new.fd);
    tracked_db_release(&db);
    buffer_free(&parents);
    decoder_free(decoder);
    return rv;
}
