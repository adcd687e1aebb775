#include "vfs/store/head_facts.h"

#include <fcntl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "vfs/format/mark.h"
#include "vfs/format/new_header.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/open_sign.h"
#include "vfs/paths/untrapped.h"
#include "vfs/store/store_impl.h"

#define ATTEMPTS 100
#define HEAD_BYTES sizeof(struct store_head)

static int open_to_read(int dirfd, const char *path)
{
    return (int)syscall(SYS_openat, untrapped_directory(dirfd), path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
}

/* Reads the head of a page store, and returns whether it has this release's format. */
static bool read_head(int fd, struct store_head *head)
{
    uint32_t after = 0;

    /* There is no lock. The published versions stay as they are until the host process publishes the next, so read
     * again if it has. */
    for (int i = 0; i < ATTEMPTS; i++) {
        if (pread(fd, head, HEAD_BYTES, 0) != HEAD_BYTES ||
            pread(fd, &after, sizeof after, offsetof(struct store_head, told_gen)) != sizeof after) {
            return false;
        }
        if (after == head->told_gen) {
            break;
        }
    }
    return head->magic == STORE_MAGIC && head->format == STORE_FORMAT;
}

/* Reads the facts about a database's newest version from the file of its page store, without attaching to that. */
bool head_facts_read(int dirfd, const char *path, struct head_facts *out)
{
    int fd = strlen(path) <= DATABASE_PATH_MAX ? open_to_read(dirfd, DATA_FILE(path, DATA_PAGES)) : -1;
    struct store_head head;
    bool is_read = fd >= 0 && read_head(fd, &head);

    if (fd >= 0) {
        syscall(SYS_close, fd);
    }
    if (is_read) {
        const struct store_told *told = &head.told[head.told_gen % 2];

        *out = (struct head_facts){.version = told->agreed.id,
            .page_size = head.page_size,
            .n_pages = told->agreed.n_pages,
            .is_in_file = told->agreed.seq == told->base.seq,
            .changed_ns = head.last_change.time_ns,
            .is_empty = head.last_change.is_empty != 0};
    }
    return is_read;
}

static bool read_header(int dirfd, const char *path, uint8_t header[HEADER_SIZE])
{
    int fd = open_to_read(dirfd, path);
    bool is_read = fd >= 0 && pread(fd, header, HEADER_SIZE, 0) == HEADER_SIZE;

    if (fd >= 0 && (dirfd == AT_FDCWD || path[0] == '/')) {
        open_sign_give(path);
    }
    if (fd >= 0) {
        syscall(SYS_close, fd);
    }
    return is_read;
}

bool head_facts_is_blank(const char *path)
{
    uint8_t header[HEADER_SIZE];
    struct head_facts facts;

    return read_header(AT_FDCWD, path, header) && header_n_pages(header) == 1 &&
           (!head_facts_read(AT_FDCWD, path, &facts) || facts.n_pages == 1 ||
               (uint64_t)facts.n_pages * facts.page_size == header_page_size(header));
}

/* A plain file is not opened, because the close would end the process's locks on it. */
static bool is_empty_file(int dirfd, const char *path, off_t size)
{
    bool may_be_one_page = size > 0 && size <= EMPTY_BYTES_MAX && (size & (size - 1)) == 0;
    uint8_t header[HEADER_SIZE];

    if (!may_be_one_page || strlen(path) > DATABASE_PATH_MAX || faccessat(dirfd, DATA_DIR(path), F_OK, 0) != 0) {
        return false;
    }
    return read_header(dirfd, path, header) && mark_read(header, NULL) == MARK_DUST && header_is_empty(header);
}

static void adjust_time(int dirfd, const char *path, const struct head_facts *facts, struct stat *st)
{
    struct stat again;

    if (facts->is_in_file) {
        if (fstatat(dirfd, path, &again, 0) == 0) { /* the first look may have met a checkpoint */
            st->st_mtim = again.st_mtim;
        }
    } else if (facts->changed_ns != 0) {
        st->st_mtim = last_change_timespec(facts->changed_ns);
    } else { /* the time is not known yet */
        clock_gettime(CLOCK_REALTIME, &st->st_mtim);
    }
}

/* Corrects the result of stat() on a database's file, so that it shows the newest committed version and not the last
 * checkpoint. */
void head_facts_adjust(int dirfd, const char *path, struct stat *st)
{
    struct head_facts facts = {.is_in_file = true};

    if (head_facts_read(dirfd, path, &facts) && facts.n_pages != 0) {
        st->st_size = (off_t)facts.n_pages * facts.page_size;
        adjust_time(dirfd, path, &facts, st);
    }

    /* The page store does not say whether the database is empty, so its file has to. */
    if (facts.changed_ns == 0) {
        facts.is_empty = facts.is_in_file && is_empty_file(dirfd, path, st->st_size);
    }
    if (facts.is_empty) {
        st->st_size = 0;
    }
    if (facts.is_empty || !facts.is_in_file) {
        st->st_blocks = st->st_size / 512;
    }
}
