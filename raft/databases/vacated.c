/* The record is the file `vacated` in the member's state directory: an array of ids, each of 8 bytes, little-endian. Whoever changes it
 * holds its flock. */
#include "raft/databases/vacated.h"

#include <sys/file.h>
#include <sys/stat.h>

#include "raft/util/smallfile.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/util/bytes.h"
#include "vfs/util/fd.h"

#define ID_SIZE 8

static int open_record(const char *first, int flags)
{
    return ownership_open(DATA_FILE(first, DATA_VACATED), flags | O_NOFOLLOW | O_CLOEXEC);
}

static int64_t length_of(int fd)
{
    struct stat st;

    return fstat(fd, &st) == 0 ? st.st_size : -1;
}

/* A child that was forked meanwhile has the descriptor too, so a close alone would not release the lock. */
static void unlock_and_close(int fd)
{
    (void)flock(fd, LOCK_UN);
    close(fd);
}

static bool append(int fd, uint64_t id)
{
    uint8_t bytes[ID_SIZE];
    int64_t length = flock(fd, LOCK_EX) == 0 ? length_of(fd) : -1;
    int64_t offset = (length + ID_SIZE - 1) / ID_SIZE * ID_SIZE;

    put64(bytes, id);
    return length >= 0 && fd_write_all(fd, bytes, sizeof bytes, offset) && fdatasync(fd) == 0;
}

static int delete_record(const char *first, struct err *e)
{
    const char *path = DATA_FILE(first, DATA_VACATED);

    if (unlink(path) != 0 && errno != ENOENT) {
        return err_sys(e, errno, "cannot write or delete %s", path);
    }
    return folder_flush(DATA_DIR(first), e);
}

int vacated_note(const char *first, uint64_t id, struct err *e)
{
    int fd = open_record(first, O_WRONLY);
    bool is_noted = false;

    if (fd < 0 && errno == ENOENT) {
        return DUST_OK;
    }
    if (fd >= 0) {
        is_noted = append(fd, id);
        unlock_and_close(fd);
    }
    return is_noted ? DUST_OK : delete_record(first, e);
}

bool vacated_is_kept(const char *first)
{
    return access(DATA_FILE(first, DATA_VACATED), R_OK) == 0;
}

bool vacated_has(const char *first, uint64_t id)
{
    int fd = open_record(first, O_RDONLY);
    uint8_t bytes[ID_SIZE];
    bool has_it = false;

    while (fd >= 0 && !has_it && read(fd, bytes, sizeof bytes) == sizeof bytes) {
        has_it = get64(bytes) == id;
    }
    fd_close(fd);
    return has_it;
}

int64_t vacated_begin(const char *first)
{
    int fd = open_record(first, O_WRONLY | O_CREAT);
    int64_t length = fd >= 0 ? length_of(fd) : -1;

    fd_close(fd);
    return length;
}

void vacated_clear(const char *first, int64_t length)
{
    int fd = length > 0 ? open_record(first, O_WRONLY) : -1;

    if (fd < 0) {
        return;
    }
    if (flock(fd, LOCK_EX) == 0 && length_of(fd) == length) {
        (void)!ftruncate(fd, 0);
    }
    unlock_and_close(fd);
}
