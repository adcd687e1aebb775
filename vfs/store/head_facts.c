#include "vfs/store/head_facts.h"

#include <fcntl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "vfs/format/mark.h"
#include "vfs/store/store_impl.h"
#include "vfs/util/data_dir.h"

#define ATTEMPTS 100
#define HEAD_BYTES offsetof(struct store_head, applied)

/* What was told stays as it is until the host has told the next. */
static bool read_head(int fd, struct store_head *head)
{
    uint32_t after = 0;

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

bool head_facts_read(int dirfd, const char *path, struct head_facts *out)
{
    int fd = strlen(path) <= DATABASE_PATH_MAX
                 ? (int)syscall(SYS_openat, dirfd, DATA_FILE(path, DATA_PAGES), O_RDONLY | O_CLOEXEC | O_NONBLOCK)
                 : -1;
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
            .is_in_file = told->agreed.seq == told->base.seq};
    }
    return is_read;
}

bool head_facts_is_blank(const char *path)
{
    int fd = (int)syscall(SYS_openat, AT_FDCWD, path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    uint8_t header[HEADER_SIZE];
    struct head_facts facts;
    bool is_read = fd >= 0 && pread(fd, header, sizeof header, 0) == sizeof header;

    if (fd >= 0) {
        syscall(SYS_close, fd);
    }
    return is_read && header_n_pages(header) == 1 &&
           (!head_facts_read(AT_FDCWD, path, &facts) || facts.n_pages == 1 ||
               (uint64_t)facts.n_pages * facts.page_size == header_page_size(header));
}

void head_facts_adjust(int dirfd, const char *path, struct stat *st)
{
    struct head_facts facts;

    if (!head_facts_read(dirfd, path, &facts) || facts.n_pages == 0) {
        return;
    }
    st->st_size = (off_t)facts.n_pages * facts.page_size;
    if (!facts.is_in_file) {
        st->st_blocks = st->st_size / 512;
        clock_gettime(CLOCK_REALTIME, &st->st_mtim);
    }
}
