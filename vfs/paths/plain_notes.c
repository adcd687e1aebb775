#include "vfs/paths/plain_notes.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"

/* An import changes the two format versions, the change counter, and the two numbers at the end. */
#define AT_VERSIONS 18
#define AT_COUNTER 24
#define AT_FREELIST 32
#define AT_RESERVED 72
#define AT_VALID_FOR 92

/* The holder does not watch the inside of a state directory, but it sees a change of the directory's time. */
static void tell_holder(const char *path)
{
    (void)utimensat(AT_FDCWD, DATA_DIR(path), NULL, AT_SYMLINK_NOFOLLOW);
}

static void create_note(const char *path, const char *name, const void *bytes, size_t n)
{
    int fd = ownership_open(DATA_FILE(path, name), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC);

    if (fd >= 0) {
        (void)!write(fd, bytes, n);
        close(fd);
        tell_holder(path);
    }
}

bool plain_notes_is_rollback_mode(const char *path)
{
    return access(DATA_FILE(path, DATA_ROLLBACK_MODE), F_OK) == 0;
}

void plain_notes_set_rollback_mode(const char *path, bool is_rollback)
{
    if (is_rollback) {
        create_note(path, DATA_ROLLBACK_MODE, "", 0);
    } else if (unlink(DATA_FILE(path, DATA_ROLLBACK_MODE)) == 0) {
        tell_holder(path);
    }
}

bool plain_notes_read_header(const char *path, struct original_header *out)
{
    int fd = ownership_open(DATA_FILE(path, DATA_ORIGINAL_HEADER), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    bool is_read;

    if (fd < 0) {
        return false;
    }
    is_read = read(fd, out, sizeof *out) == sizeof *out;
    close(fd);
    return is_read;
}

void plain_notes_write_header(const char *path, const struct original_header *original)
{
    struct original_header noted;

    if (!plain_notes_read_header(path, &noted) || memcmp(&noted, original, sizeof noted) != 0) {
        unlink(DATA_FILE(path, DATA_ORIGINAL_HEADER));
        create_note(path, DATA_ORIGINAL_HEADER, original, sizeof *original);
    }
}

bool plain_notes_restore_header(const char *path, uint8_t header[NOTED_HEADER_BYTES])
{
    struct original_header original;

    if (!plain_notes_read_header(path, &original) ||
        memcmp(header + AT_COUNTER, original.counter, sizeof original.counter) != 0 ||
        memcmp(header + AT_FREELIST, original.bytes + AT_FREELIST, AT_RESERVED - AT_FREELIST) != 0) {
        return false;
    }

    /* None of these fields describes the content, so a note of another database could not damage a copy. */
    memcpy(header + AT_VERSIONS, original.bytes + AT_VERSIONS, 2);
    memcpy(header + AT_COUNTER, original.bytes + AT_COUNTER, sizeof original.counter);
    memcpy(header + AT_VALID_FOR, original.bytes + AT_VALID_FOR, NOTED_HEADER_BYTES - AT_VALID_FOR);
    return true;
}
