#include "tools/dust/changes/feed/backed_vfs.h"

#include <errno.h>
#include <linux/futex.h>
#include <pthread.h>
#include <sqlite3.h>
#include <stdbool.h>
#include <sys/syscall.h>
#include <unistd.h>

#define NAME "dust-feed"
#define SMALLEST_PAGE 4096

/* It lies behind the file of the "unix" VFS, whose pMethods leads to it. */
struct methods {
    sqlite3_io_methods own;
    const sqlite3_io_methods *base;
};

static sqlite3_vfs *base, vfs;

/* Decides whether a store to a mapped word would succeed, and gives its page space if so. Has the kernel add 0 to a
 * word atomically, which gives EFAULT where a store would give SIGBUS. fallocate() would need another descriptor, whose
 * close would release SQLite's locks, and MADV_POPULATE_WRITE needs Linux 5.14. */
static bool can_store(volatile void *word)
{
    const int add_nothing = FUTEX_OP(FUTEX_OP_ADD, 0, FUTEX_OP_CMP_EQ, 0);

    return syscall(SYS_futex, word, FUTEX_WAKE_OP_PRIVATE, 0, NULL, word, add_nothing) >= 0 || errno != EFAULT;
}

/* Implements xShmMap: maps a part of the WAL index, and makes sure that each of its pages has space on disk. */
static int map_index(sqlite3_file *file, int part, int size, int may_extend, volatile void **out)
{
    const struct methods *methods = (const struct methods *)file->pMethods;
    int rc = methods->base->xShmMap(file, part, size, may_extend, out);

    if (rc != SQLITE_OK || *out == NULL) {
        return rc;
    }
    for (int at = 0; at < size; at += SMALLEST_PAGE) {
        if (!can_store((volatile char *)*out + at)) {
            *out = NULL;
            return SQLITE_FULL;
        }
    }
    return SQLITE_OK;
}

/* Opens a file with the "unix" VFS, and gives a main database a copy of its methods that has map_index. */
static int open_file(sqlite3_vfs *self, const char *name, sqlite3_file *file, int flags, int *out_flags)
{
    struct methods *methods = (void *)((char *)file + base->szOsFile);
    int rc = base->xOpen(base, name, file, flags, out_flags);

    (void)self;
    if (rc == SQLITE_OK && (flags & SQLITE_OPEN_MAIN_DB) != 0) {
        *methods = (struct methods){*file->pMethods, file->pMethods};
        methods->own.xShmMap = map_index;
        file->pMethods = &methods->own;
    }
    return rc;
}

static void register_vfs(void)
{
    base = sqlite3_vfs_find("unix");
    if (base == NULL) {
        return;
    }
    vfs = *base;
    vfs.zName = NAME;
    vfs.szOsFile += (int)sizeof(struct methods);
    vfs.xOpen = open_file;
    sqlite3_vfs_register(&vfs, 0);
}

const char *backed_vfs(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, register_vfs);
    return NAME;
}
