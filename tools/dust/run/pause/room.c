#include "tools/dust/run/pause/room.h"

#include <fcntl.h>
#include <sys/statvfs.h>

#include "tools/dust/common/former_content.h"
#include "vfs/format/mark.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_tests.h"

#define TRANSACTION_COPIES 3 /* in the page store, the log, and the database's file or its journal */
#define FILE_COPIES 2        /* in the log and the store of files */
#define SPARE_BYTES                                                                                                    \
    (24 << 20) /* the log prepares whole files ahead, and the program runs only with room for two more */
#define MEGABYTE 1000000
#define LARGEST_PAGE 65536U

/* Only the pages that differ are committed. The stand-in has the former ones, because the member is at rest in a pause. */
static int64_t count_changed_bytes(const char *staged, const char *stand_in)
{
    static uint8_t page[LARGEST_PAGE], former[LARGEST_PAGE];
    int fd = open(staged, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    int former_fd = open(stand_in, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    int64_t changed = file_bytes(staged);

    if (pread(fd, page, HEADER_SIZE, 0) == HEADER_SIZE && header_valid(page)) {
        ssize_t size = header_page_size(page);

        for (off_t at = 0; pread(fd, page, size, at) == size && pread(former_fd, former, size, at) == size;
             at += size) {
            changed -= memcmp(page, former, size) == 0 ? size : 0;
        }
    }
    fd_close(fd);
    fd_close(former_fd);
    return changed;
}

struct need {
    const struct paused_directory *directory;
    time_t since_s;
    int64_t bytes;
    int64_t optional_bytes; /* for former content that is not kept on a disk as full as this one */
};

static void add_changed(struct need *need, const struct paused_database *d)
{
    const struct paused_directory *p = need->directory;
    char stand_in[DATA_PATH_SIZE];
    int64_t former_bytes;

    data_file(stand_in, sizeof stand_in, p->first, DATA_OTHERS "/%" PRIu64, d->id);
    need->bytes += TRANSACTION_COPIES * count_changed_bytes(STAGED_PATH(p, d, ""), stand_in);
    former_bytes = file_bytes(stand_in);
    if (former_content_room(p->first) >= former_bytes) {
        need->bytes += former_bytes;
    } else {
        need->optional_bytes += former_bytes;
    }
}

static bool add_written_file(void *ctx, const char *path, bool is_state_directory)
{
    struct need *need = ctx;
    struct stat st;

    /* A roll-back keeps the times of its files, and mostly brings content that is stored already. */
    if (!is_state_directory && lstat(path, &st) == 0 && st.st_mtime >= need->since_s && !paused_is_database(path)) {
        need->bytes += FILE_COPIES * st.st_size;
    }
    return true;
}

int room_check(struct paused_directory *p, time_t since_s)
{
    struct need need = {.directory = p, .since_s = since_s};
    struct statvfs disk;
    int64_t free_bytes;

    for (size_t i = 0; i < p->record.n_databases; i++) {
        const struct paused_database *d = &p->record.databases[i];

        if (d->finding == FOUND_CHANGED) {
            add_changed(&need, d);
        } else if (d->finding == FOUND_NEW) {
            need.bytes += (TRANSACTION_COPIES + 1) * file_bytes(OWN_PATH(p, d, "")); /* a copy is kept too */
        }
    }
    if (since_s != 0) {
        paused_visit(p->path, add_written_file, &need);
    }
    if (need.bytes == 0 || statvfs(p->path, &disk) != 0 || disk.f_blocks == 0) {
        return DUST_OK;
    }
    need.bytes += SPARE_BYTES;
    free_bytes = (int64_t)(disk.f_bavail * disk.f_frsize);
    if (free_bytes >= need.bytes) {
        return DUST_OK;
    }
    return err_set(&p->e, DUST_FULL,
        "the disk of %s has no room to commit the changes. Free %lld MB more, and run `dust resume` again", p->path,
        (long long)(need.bytes + need.optional_bytes - free_bytes) / MEGABYTE + 1);
}
