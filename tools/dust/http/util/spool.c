#include "tools/dust/http/util/spool.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tools/dust/common/unnamed_file.h"
#include "vfs/util/array.h"
#include "vfs/util/disk_room.h"
#include "vfs/util/fd.h"

#define FIRST_ROOM ((size_t)1024)

void spool_init(struct spool *s, const char *dir)
{
    *s = (struct spool){.dir = dir, .fd = -1};
}

void spool_free(struct spool *s)
{
    if (s->map != NULL) {
        munmap(s->map, s->size + 1);
    }
    fd_close(s->fd);
    free(s->buffer);
    spool_init(s, s->dir);
}

static bool fail(struct spool *s, int error)
{
    if (s->error == 0) {
        s->error = error;
    }
    return false;
}

static bool write_all(struct spool *s, const char *data, size_t n)
{
    return fd_write_all(s->fd, data, n, FD_POSITION) || fail(s, errno);
}

/* Moves the buffered bytes to the file, which it creates if necessary. */
static bool flush(struct spool *s)
{
    size_t n = s->buffered;

    if (s->error != 0) {
        return false;
    }
    if (s->fd < 0) {
        s->fd = open_unnamed(s->dir);
    }
    s->buffered = 0;
    return s->fd >= 0 ? write_all(s, s->buffer, n) : fail(s, errno);
}

/* Appends bytes in memory, and keeps one byte free for the NUL of spool_bytes. */
static bool add_to_buffer(struct spool *s, const void *data, size_t n)
{
    if (s->buffered + n >= s->room) {
        size_t room = 2 * (s->buffered + n) + FIRST_ROOM;

        room = room > SPOOL_MEMORY_MAX ? SPOOL_MEMORY_MAX + 1 : room;
        if (!ARRAY_RESIZE(s->buffer, s->room, room)) {
            return fail(s, ENOMEM);
        }
    }
    memcpy(s->buffer + s->buffered, data, n);
    s->buffered += n;
    return true;
}

/* Appends bytes to the buffer, which is first moved to the file if they do not fit. */
bool spool_add(struct spool *s, const void *data, size_t n)
{
    if (s->error != 0 || n == 0) {
        return s->error == 0;
    }
    if (n > SPOOL_MEMORY_MAX - s->buffered && !flush(s)) {
        return false;
    }

    /* What could never fit into the buffer goes straight to the file. The buffer has just been flushed, so the order is
     * kept. */
    if (!(n > SPOOL_MEMORY_MAX ? write_all(s, data, n) : add_to_buffer(s, data, n))) {
        return false;
    }
    s->size += n;
    return true;
}

bool spool_crowds_disk(const struct spool *s)
{
    struct statvfs disk;

    return s->fd >= 0 && fstatvfs(s->fd, &disk) == 0 && disk_room_bytes(&disk) < s->size;
}

void spool_cut(struct spool *s, uint64_t size)
{
    if (s->error != 0 || size >= s->size) {
        return;
    }
    if (s->size - size <= s->buffered) {
        s->buffered -= (size_t)(s->size - size);
    } else if (ftruncate(s->fd, (off_t)size) == 0 && lseek(s->fd, (off_t)size, SEEK_SET) >= 0) {
        s->buffered = 0;
    } else {
        fail(s, errno);
    }
    s->size = size;
}

int spool_file(struct spool *s)
{
    return flush(s) ? s->fd : -1;
}

/* Returns the whole content as one string: the buffer, or else a mapping of the file. */
const char *spool_bytes(struct spool *s)
{
    void *map;

    if (s->error != 0 || s->map != NULL) {
        return s->map;
    }
    if (s->fd < 0 && s->buffer == NULL) {
        return "";
    }
    if (s->fd < 0) {
        s->buffer[s->buffered] = '\0';
        return s->buffer;
    }

    /* The NUL has to be in the file, because a mapping cannot be read beyond the file's last page. */
    if (!flush(s) || !write_all(s, "", 1)) {
        return NULL;
    }
    map = mmap(NULL, s->size + 1, PROT_READ, MAP_PRIVATE, s->fd, 0);
    if (map == MAP_FAILED) {
        fail(s, errno);
        return NULL;
    }
    s->map = map;
    return map;
}
