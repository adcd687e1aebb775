/* Nothing is opened to look at it: closing any descriptor of app.db would drop this process's locks on it. */
#include "vfs/paths/place.h"

#include <errno.h>
#include <sys/stat.h>

static void note(struct file_place *p, const struct stat *st)
{
    *p = (struct file_place){.dev = (uint64_t)st->st_dev, .ino = (uint64_t)st->st_ino, .known = true};
}

void place_note(struct file_place *p, const char *path)
{
    struct stat st;

    p->known = false;
    if (stat(path, &st) == 0) {
        note(p, &st);
    }
}

void place_note_fd(struct file_place *p, int fd)
{
    struct stat st;

    p->known = false;
    if (fd >= 0 && fstat(fd, &st) == 0) {
        note(p, &st);
    }
}

bool place_lost(const struct file_place *p, const char *path)
{
    struct stat st;

    if (!p->known) {
        return false;
    }
    if (stat(path, &st) != 0) {
        return errno == ENOENT || errno == ENOTDIR;
    }
    return p->dev != (uint64_t)st.st_dev || p->ino != (uint64_t)st.st_ino;
}

bool place_is_deleted(int fd, const char *path)
{
    struct file_place opened;
    struct stat st;

    if (fd < 0 || fstat(fd, &st) != 0 || st.st_nlink != 0) {
        return false;
    }

    /* Some file systems count no links at all. */
    note(&opened, &st);
    return place_lost(&opened, path);
}

bool place_is(const struct file_place *p, const char *path)
{
    struct stat st;

    return p->known && stat(path, &st) == 0 && p->dev == (uint64_t)st.st_dev && p->ino == (uint64_t)st.st_ino;
}
