#include "tools/dust/run/files/file_uses.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "tools/dust/common/processes.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"
#include "vfs/util/tree.h"

#define LOOK_AGAIN_MS 1000U
#define LOOK_SHARE 5U /* the rest after a look is so many times as long as the look */
#define PROC_NAME_SIZE (NAME_MAX + 32)
#define FLAGS_FIELD "flags:"
#define OCTAL 8

struct file_use *file_uses_find(struct file_uses *all, uint64_t device, uint64_t inode)
{
    for (struct file_use *f = all->files; f < all->files + FILE_USES_MAX; f++) {
        if (f->inode == inode && f->device == device) {
            f->used_ms = clock_ms();
            return f;
        }
    }
    return NULL;
}

/* Returns the record of a file, and adds one if there is none. A new one replaces the one that was used least
 * recently. */
static struct file_use *find_or_add(struct file_uses *all, uint64_t device, uint64_t inode)
{
    struct file_use *found = file_uses_find(all, device, inode), *oldest = all->files;

    if (found != NULL) {
        return found;
    }
    for (struct file_use *f = all->files; f < all->files + FILE_USES_MAX; f++) {
        oldest = f->used_ms < oldest->used_ms ? f : oldest;
    }
    *oldest = (struct file_use){.device = device, .inode = inode, .used_ms = clock_ms()};
    return oldest;
}

/* Updates what is known of a file's use from a program's flush, or from its notice of an open. */
void file_uses_note(struct file_uses *all, const struct flush_request *r)
{
    struct file_use *f = find_or_add(all, r->device, r->inode);

    /* The kinds before FLUSH_OPEN_APPEND are flushes, and the rest are notices of opens. */
    if (r->kind < FLUSH_OPEN_APPEND) {
        f->was_flushed = true;
        f->flushed_size = r->size;
    } else if (r->kind == FLUSH_OPEN_APPEND) {
        /* The first appender is a reason to look at the writers again without delay. */
        f->next_look_ms = f->has_appender ? f->next_look_ms : 0;
        f->has_appender = true;
    } else {
        /* This writer can change any part of the file, so reading its end is no longer enough. */
        f->is_only_appended_to = false;
        f->was_opened_write_only = r->kind == FLUSH_OPEN_WRITE_ONLY;
        f->opened_ms = clock_ms();
    }
}

/* With the same size, it may be the flushed file itself, which has got a new name. */
void file_uses_forget_flush(struct file_uses *all, const struct stat *st)
{
    struct file_use *f = file_uses_find(all, st->st_dev, st->st_ino);

    if (f != NULL && f->flushed_size != (uint64_t)st->st_size && st->st_nlink == 1) {
        f->was_flushed = false;
    }
}

void file_uses_forget_writers(struct file_uses *all, const struct stat *st)
{
    struct file_use *f = file_uses_find(all, st->st_dev, st->st_ino);

    if (f != NULL) {
        f->has_appender = f->is_only_appended_to = false;
    }
}

void file_uses_forget_all_writers(struct file_uses *all)
{
    for (struct file_use *f = all->files; f < all->files + FILE_USES_MAX; f++) {
        f->is_only_appended_to = f->was_opened_write_only = false;
    }
}

/* ---- looking into /proc ---- */

static void visit_processes(void (*visit)(pid_t process, void *ctx), void *ctx)
{
    for (struct dir_reader d = {.stream = opendir("/proc")}; dir_read(&d, true);) {
        pid_t process = (pid_t)strtol(d.name, NULL, 10);

        if (process > 0 && process != getpid()) {
            visit(process, ctx);
        }
    }
}

struct writer_count {
    const struct file_use *file;
    unsigned n_appenders, n_others;
};

/* It does not wait for the server of a network file system. */
static bool leads_to(int directory, const char *name, const struct file_use *file)
{
    struct statx st;

    if (statx(directory, name, AT_STATX_DONT_SYNC, STATX_INO, &st) != 0) {
        return false;
    }
    return st.stx_ino == file->inode && makedev(st.stx_dev_major, st.stx_dev_minor) == file->device;
}

/* Returns the flags with which another process has opened a descriptor. A descriptor that has been closed meanwhile
 * counts as one for reading. */
static long flags_of_descriptor(pid_t process, const char *number)
{
    char path[PROC_NAME_SIZE], text[PROC_NAME_SIZE] = "";
    const char *field;

    snprintf(path, sizeof path, "/proc/%d/fdinfo/%s", (int)process, number);
    fd_read_start(path, 0, text, sizeof text - 1);
    field = strstr(text, FLAGS_FIELD);
    return field != NULL ? strtol(field + strlen(FLAGS_FIELD), NULL, OCTAL) : O_RDONLY;
}

/* Counts one process's descriptors that can write to the file, by whether they append. */
static void count_writers(pid_t process, void *ctx)
{
    struct writer_count *count = ctx;
    char path[PROC_NAME_SIZE];

    snprintf(path, sizeof path, "/proc/%d/fd", (int)process);
    for (struct dir_reader d = {.stream = opendir(path)}; dir_read(&d, true);) {
        long flags = leads_to(dirfd(d.stream), d.name, count->file) ? flags_of_descriptor(process, d.name) : O_RDONLY;

        if ((flags & O_ACCMODE) != O_RDONLY) {
            count->n_appenders += (flags & O_APPEND) != 0;
            count->n_others += (flags & O_APPEND) == 0;
        }
    }
}

/* Searches all processes for the writers of a file that has grown. If they all append, later cuts need to read only its
 * end. */
void file_uses_before_reading(struct file_uses *all, const struct stat *st, bool has_grown)
{
    uint64_t began_ms = clock_ms();
    struct writer_count count;
    struct file_use *f;

    if (!has_grown || began_ms < all->next_look_ms) {
        return;
    }
    f = find_or_add(all, st->st_dev, st->st_ino);
    /* An open comes after its notice, so a look just after that could miss it. */
    if (f->is_only_appended_to || began_ms < f->next_look_ms || began_ms < f->opened_ms + LOOK_AGAIN_MS) {
        return;
    }
    count = (struct writer_count){.file = f};
    visit_processes(count_writers, &count);
    f->has_appender = f->has_appender || count.n_appenders != 0;
    f->is_only_appended_to = f->has_appender && count.n_others == 0;

    /* A look at all processes is slow, so it is limited both for this file and as a share of the time. */
    f->next_look_ms = clock_ms() + LOOK_AGAIN_MS;
    all->next_look_ms = clock_ms() + LOOK_SHARE * (clock_ms() - began_ms);
}

struct mapping_search {
    bool only_programs;
    void (*visit)(const struct mapping *m, void *ctx);
    void *ctx;
};

static bool visit_if_writable(const struct mapping *m, void *ctx)
{
    const struct mapping_search *search = ctx;

    if (m->is_writable) {
        search->visit(m, search->ctx);
    }
    return true;
}

static void search_process(pid_t process, void *ctx)
{
    const struct mapping_search *search = ctx;

    if (!search->only_programs || process_descends_from(process, getpid())) {
        mappings_visit(mappings_open(process), visit_if_writable, ctx);
    }
}

void file_uses_visit_mappings(bool only_programs, void (*visit)(const struct mapping *m, void *ctx), void *ctx)
{
    visit_processes(search_process, &(struct mapping_search){only_programs, visit, ctx});
}
