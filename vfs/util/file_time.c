#include "vfs/util/file_time.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>

#include "vfs/util/off_stack.h"
#include "vfs/util/path.h"

struct timespec file_time_of(const char *database)
{
    OFF_STACK(char, name, PATH_SIZE + sizeof "-wal");
    struct stat file, wal;

    if (stat(database, &file) != 0 || file.st_size == 0) {
        return (struct timespec){.tv_nsec = UTIME_OMIT};
    }
    snprintf(name, PATH_SIZE + sizeof "-wal", "%s-wal", database);
    if (stat(name, &wal) == 0 && wal.st_size != 0 && wal.st_mtime >= file.st_mtime) {
        return wal.st_mtim;
    }
    return file.st_mtim;
}

void file_time_set(const char *database, struct timespec time)
{
    (void)utimensat(AT_FDCWD, database, (struct timespec[]){{.tv_nsec = UTIME_OMIT}, time}, 0);
}
