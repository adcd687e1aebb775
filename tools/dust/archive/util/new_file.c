#include "tools/dust/archive/util/new_file.h"

#include <errno.h>
#include <fcntl.h>
#include <sodium.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/common/relative_path.h"
#include "vfs/util/fd.h"

static void choose_temporary_name(struct new_file *f)
{
    char directory[PATH_MAX];

    parent_path(f->path, directory);
    snprintf(f->temporary, sizeof f->temporary, "%.4000s/.dust-%08x%08x.partial", directory, randombytes_random(),
        randombytes_random());
}

/* Creates the file that is to become `path`, without a name if possible, or else under a temporary one. */
int new_file_open(struct new_file *f, const char *path, mode_t mode, struct err *e)
{
    char directory[PATH_MAX];

    f->path = path;
    f->temporary[0] = '\0';

    /* A file without a name can be linked only through /proc, so it gets a temporary name if that is missing. */
    parent_path(path, directory);
    f->fd = access("/proc/self/fd", F_OK) == 0 ? open(directory, O_TMPFILE | O_RDWR | O_CLOEXEC, mode) : -1;
    if (f->fd < 0) {
        choose_temporary_name(f);
        f->fd = open(f->temporary, O_CREAT | O_EXCL | O_RDWR | O_CLOEXEC, mode);
    }
    if (f->fd >= 0) {
        return DUST_OK;
    }
    f->temporary[0] = '\0';
    return errno == ENOENT ? err_set(e, DUST_NOTFOUND, "cannot create %s: its directory does not exist", path)
                           : err_sys(e, errno, "cannot create %s", path);
}

int new_file_read(const struct new_file *f, uint64_t offset, uint8_t *out, size_t len, struct err *e)
{
    ssize_t n = pread(f->fd, out, len, (off_t)offset);

    if (n < 0) {
        return err_sys(e, errno, "cannot read %s", f->path);
    }
    memset(out + n, 0, len - (size_t)n);
    return DUST_OK;
}

int new_file_write(struct new_file *f, const void *data, size_t len, uint64_t offset, struct err *e)
{
    return fd_write_all(f->fd, data, len, (off_t)offset) ? DUST_OK : err_sys(e, errno, "cannot write %s", f->path);
}

static int link_unnamed(const struct new_file *f, const char *name)
{
    return linkat(AT_FDCWD, FD_LINK(f->fd), AT_FDCWD, name, AT_SYMLINK_FOLLOW);
}

/* Gives the file its final name. Returns 0, or -1 with errno. */
static int give_name(struct new_file *f, bool replace)
{
    if (f->temporary[0] == '\0' && !replace) {
        return link_unnamed(f, f->path);
    }

    /* A link cannot replace a file, so an unnamed one needs a temporary name for the rename. */
    if (f->temporary[0] == '\0') {
        choose_temporary_name(f);
        if (link_unnamed(f, f->temporary) != 0) {
            return -1;
        }
    }
    if (replace) {
        return rename(f->temporary, f->path);
    }

    /* Some file systems have no links, and others no rename that replaces nothing, so both are tried. */
    if (link(f->temporary, f->path) == 0) {
        return 0;
    }
    return errno == EEXIST ? -1 : renameat2(AT_FDCWD, f->temporary, AT_FDCWD, f->path, RENAME_NOREPLACE);
}

int flush_directory_of(const char *path, struct err *e)
{
    char directory[PATH_MAX];
    int fd, rv = DUST_OK;

    parent_path(path, directory);
    fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd >= 0 && fsync(fd) != 0 && errno != EINVAL) {
        rv = err_sys(e, errno, "cannot flush %s", directory);
    }
    fd_close(fd);
    return rv;
}

int new_file_publish(struct new_file *f, bool replace, struct err *e)
{
    if (fsync(f->fd) != 0) {
        return err_sys(e, errno, "cannot write %s", f->path);
    }
    if (give_name(f, replace) != 0) {
        return errno == EEXIST ? err_set(e, DUST_EXISTS, "%s already exists and will not be overwritten", f->path)
                               : err_sys(e, errno, "cannot create %s", f->path);
    }
    return flush_directory_of(f->path, e);
}

void new_file_close(struct new_file *f)
{
    close(f->fd);
    if (f->temporary[0] != '\0') {
        unlink(f->temporary);
    }
}
