#include "vfs/store/file_stamp.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vfs/paths/data_dir.h"
#include "vfs/store/store_impl.h"
#include "vfs/util/fd.h"

#define ONE_ENDED ((uint64_t)1 << 32)
#define APART_NS 500000000U         /* two files that change within this time are taken for the work of one command */
#define CHECKPOINTED_NS 5000000000U /* the default checkpoint_age */

/* The kernel's id of this boot. It is all zeros if it cannot be read. */
static char boot_id[BOOT_ID_SIZE];
static pthread_once_t boot_id_once = PTHREAD_ONCE_INIT;

static void read_boot_id(void)
{
    fd_read_start("/proc/sys/kernel/random/boot_id", 0, boot_id, sizeof boot_id);
}

/* Returns the file's modification time. Returns 0 if the file is missing, or has a journal. */
static uint64_t settled_time(const char *path)
{
    char journal[DATA_PATH_SIZE];
    struct stat st;

    snprintf(journal, sizeof journal, "%s-journal", path);
    if (access(journal, F_OK) == 0 || stat(path, &st) != 0) {
        return 0;
    }
    return last_change_ns(st.st_mtim);
}

/* Tells a page store from a copy of it. The inode number alone does not, because ext4 gives a deleted file's number to
 * the next new one. The result is that number if the file system keeps no time of birth. */
static uint64_t identity_of(int fd, const struct stat *st)
{
    struct statx more;

    if (statx(fd, "", AT_EMPTY_PATH, STATX_INO | STATX_BTIME, &more) != 0) {
        return st->st_ino;
    }
    if ((more.stx_mask & STATX_BTIME) == 0 || more.stx_ino != st->st_ino) {
        return st->st_ino;
    }
    return st->st_ino + last_change_ns((struct timespec){more.stx_btime.tv_sec, more.stx_btime.tv_nsec});
}

/* ---- the host process ---- */

static struct file_stamp *stamp_of(struct store *s)
{
    return s != NULL && store_page_size(s) != 0 ? &s->head->file_stamp : NULL;
}

void file_stamp_note_commit(struct store *s)
{
    struct file_stamp *stamp = stamp_of(s);
    struct stat st;

    if (stamp == NULL) {
        return;
    }
    stamp->parent_seq = s->head->agreed;
    if (stamp->identity == 0 && fstat(s->fd, &st) == 0) {
        pthread_once(&boot_id_once, read_boot_id);
        memcpy(stamp->boot_id, boot_id, sizeof boot_id);
        stamp->identity = identity_of(s->fd, &st);
    }
}

void file_stamp_begin(struct store *s)
{
    struct file_stamp *stamp = stamp_of(s);

    if (stamp != NULL) {
        stamp->changes++;
    }
}

void file_stamp_end(struct store *s, const char *path, bool has_changed)
{
    struct file_stamp *stamp = stamp_of(s);
    uint64_t seen;

    if (stamp == NULL) {
        return;
    }
    seen = stamp->changes;
    do { /* if another thread has come between, this one may have stored an older time over that one's */
        if (has_changed) {
            stamp->time_ns = settled_time(path);
        }
    } while (!atomic_compare_exchange_strong(&stamp->changes, &seen, seen - 1 + ONE_ENDED));
}

/* ---- its successor ---- */

static int open_old_store(const char *path, const char *name, int flags)
{
    return fd_high(open(DATA_FILE(path, name), flags | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
}

static bool is_of_this_boot(const struct file_stamp *stamp)
{
    pthread_once(&boot_id_once, read_boot_id);
    return boot_id[0] != '\0' && memcmp(stamp->boot_id, boot_id, sizeof boot_id) == 0;
}

/* A time in the future does not count, because the clock may not be set yet. */
static bool is_since_boot(struct timespec time)
{
    struct timespec now, up;

    clock_gettime(CLOCK_REALTIME, &now);
    clock_gettime(CLOCK_BOOTTIME, &up);
    return last_change_ns(time) <= last_change_ns(now) &&
           last_change_ns(now) - last_change_ns(time) < last_change_ns(up);
}

/* Decides whether somebody has put the file there since this boot. The stamp of an earlier boot may be out of date, so
 * another time proves nothing by itself. And `chown -R` must not count, which a container may run at each start. */
static bool was_put_since_boot(const struct file_stamp *stamp, const struct stat *store, const char *path)
{
    struct stat st;

    if (stat(path, &st) != 0 || !is_since_boot(st.st_ctim) ||
        last_change_ns(st.st_ctim) <= last_change_ns(store->st_ctim)) {
        return false;
    }
    if (last_change_ns(st.st_mtim) == last_change_ns(st.st_ctim)) {
        return true; /* its last change was a write */
    }

    /* `cp -p`, `tar` and `mv` bring the backup's own time. */
    return last_change_ns(st.st_mtim) < stamp->time_ns &&
           last_change_ns(st.st_ctim) > last_change_ns(store->st_ctim) + APART_NS;
}

/* Decides whether the file has changed so long after the stamp that a running member would have made a checkpoint. */
static bool has_changed_much_later(const struct file_stamp *stamp, const char *path)
{
    struct stat st;

    return stamp->time_ns != 0 && stat(path, &st) == 0 && last_change_ns(st.st_ctim) > stamp->time_ns + CHECKPOINTED_NS;
}

bool file_stamp_changed_since_boot(const char *path)
{
    struct stat file, store;

    if (stat(path, &file) != 0 || stat(DATA_FILE(path, DATA_PAGES), &store) != 0) {
        return false;
    }
    return is_since_boot(file.st_ctim) && !is_since_boot(store.st_ctim);
}

static bool has_other_time(const struct file_stamp *stamp, const char *path)
{
    return stamp->changes % ONE_ENDED == 0 && stamp->time_ns != 0 && settled_time(path) != stamp->time_ns;
}

/* Was the stamp made in this very file? 0.6.0 recorded only the inode number. */
static bool is_original(const struct file_stamp *stamp, int fd, const struct stat *st)
{
    return stamp->identity == identity_of(fd, st) || stamp->identity == st->st_ino;
}

/* Reads the stamp of the page store with this name. Returns false unless it is valid, and the database's file lacks
 * commits. */
static bool find_in(const char *path, const char *name, struct stamped_file *out)
{
    int fd = open_old_store(path, name, O_RDONLY);
    const struct store_told *told;
    struct store_head head;
    struct stat st;
    bool is_read, is_valid, may_be_outdated;

    if (fd < 0) {
        return false;
    }
    is_read = fstat(fd, &st) == 0 && pread(fd, &head, sizeof head, 0) == sizeof head;
    is_valid = is_read && head.magic == STORE_MAGIC && head.format == STORE_FORMAT;
    is_valid = is_valid && is_original(&head.file_stamp, fd, &st); /* otherwise the state directory is a copy */
    close(fd);
    if (!is_valid) {
        return false;
    }
    may_be_outdated = !is_of_this_boot(&head.file_stamp) && !was_put_since_boot(&head.file_stamp, &st, path);
    if (may_be_outdated) {
        file_stamp_forget(path, &(struct stamped_file){.store = name}); /* this process is about to change the file */
        if (!has_changed_much_later(&head.file_stamp, path)) {
            return false;
        }
    }
    told = &head.told[head.told_gen % 2];
    if (told->base.seq > head.file_stamp.parent_seq) {
        return false; /* the file has every commit */
    }
    *out = (struct stamped_file){.store = name,
        .version = told->base.id,
        .next = told->next,
        .page_size = head.page_size,
        .n_pages = told->base.n_pages,
        .may_be_outdated = may_be_outdated,
        .has_other_time = has_other_time(&head.file_stamp, path)};
    return true;
}

/* A page store has the first name until database_supersede. */
bool file_stamp_find(const char *path, struct stamped_file *out)
{
    return find_in(path, DATA_PAGES ".new", out) || find_in(path, DATA_PAGES, out);
}

void file_stamp_forget(const char *path, const struct stamped_file *found)
{
    const uint64_t none = 0;
    int fd = open_old_store(path, found->store, O_WRONLY);

    if (fd >= 0) {
        (void)!pwrite(fd, &none, sizeof none, offsetof(struct store_head, file_stamp.identity));
        close(fd);
    }
}
