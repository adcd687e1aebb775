#include "tools/dust/common/member_path.h"

#include <fcntl.h>
#include <sqlite3.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vfs/format/mark.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/open_sign.h"
#include "vfs/paths/placeholder.h"

const char *real_path(const char *path, char out[REAL_PATH_SIZE])
{
    /* Not the default VFS: dust's VFS may add leading slashes to the path (vfs/file/private_cache.h). */
    sqlite3_vfs *vfs = sqlite3_vfs_find("unix");
    int rc;

    if (vfs == NULL) {
        return path;
    }
    /* Another thread may be loading dust, which replaces the method. Through a link, the result is SQLITE_OK_SYMLINK. */
    rc = __atomic_load_n(&vfs->xFullPathname, __ATOMIC_ACQUIRE)(vfs, path, REAL_PATH_SIZE, out);
    return (rc & 0xff) == SQLITE_OK ? out : path;
}

bool is_member(const char *path)
{
    char dir[4096], real[REAL_PATH_SIZE];
    struct stat st;

    path = real_path(path, real);
    return snprintf(dir, sizeof dir, "%s" DATA_SUFFIX, path) < (int)sizeof dir && stat(dir, &st) == 0 &&
           S_ISDIR(st.st_mode);
}

bool has_marks(const char *path, bool alone)
{
    unsigned char header[HEADER_SIZE] = {0};
    int fd = open(placeholder_name(path, (char[DATA_PATH_SIZE]){0}), O_RDONLY | O_CLOEXEC);
    bool marks =
        fd >= 0 && pread(fd, header, sizeof header, 0) == sizeof header && mark_read(header, NULL) == MARK_DUST;

    if (fd >= 0) {
        open_sign_give(real_path(path, (char[REAL_PATH_SIZE]){0}));
        close(fd);
    }
    return marks && (!alone || mark_is_alone(header));
}
