/* idle_methods - the methods of a SQLite file that nobody else can see, and so needs no locks and no flushes. */
#ifndef DUST_VFS_UTIL_IDLE_METHODS_H
#define DUST_VFS_UTIL_IDLE_METHODS_H

#include <sqlite3.h>

/* For xLock, xUnlock and xSync. */
static inline int idle_succeed(sqlite3_file *file, int argument)
{
    (void)file, (void)argument;
    return SQLITE_OK;
}

static inline int idle_check_reserved_lock(sqlite3_file *file, int *is_held)
{
    (void)file;
    *is_held = 0;
    return SQLITE_OK;
}

static inline int idle_file_control(sqlite3_file *file, int op, void *argument)
{
    (void)file, (void)op, (void)argument;
    return SQLITE_NOTFOUND;
}

static inline int idle_sector_size(sqlite3_file *file)
{
    (void)file;
    return 512;
}

static inline int idle_device_characteristics(sqlite3_file *file)
{
    (void)file;
    return 0;
}

#endif
