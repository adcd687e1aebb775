/* The program's close of the database's file.
 *
 * Closing any descriptor of a file releases all POSIX locks of the process on it. SQLite therefore looks whether a connection has a
 * lock, and closes a moment later, outside that mutex. The trap makes that moment long enough for another thread to take a lock.
 * So while the process has other descriptors, the call succeeds without closing, and the descriptor becomes a spare.
 *
 *   open ──a close beside others──▶ spare ──the process's next open──▶ open
 *   spare ──the process's last close──▶ vacant (descriptors.h)
 *
 * Invariant: the kernel closes a descriptor of SQLite's only if it is the last one of its process. No other thread can then take a lock,
 * because SQLite's open needs a mutex that the closer holds.
 *
 * Failure cases
 *   - The process ends or starts another program: a spare counts only while it leads to the file, and is then forgotten.
 *   - There is no memory for the note: the descriptor stays open, and counts as in use. */
#include <errno.h>
#include <signal.h>
#include <stdlib.h>

#include "tools/view/descriptors.h"
#include "tools/view/view_impl.h"

struct spare {
    struct spare *next;
    pid_t process;
    int fd;
    int mode; /* O_RDONLY or O_RDWR */
};

static bool leads_to_database(const struct view *v, const struct caller *c, int fd)
{
    struct stat its, own;

    return caller_stat(c, fd, &its) && fstat(v->fds[VIEW_DATABASE], &own) == 0 && its.st_dev == own.st_dev &&
           its.st_ino == own.st_ino;
}

/* Counts the caller's descriptors of one of the view's files, including the spares, up to `most`. */
static unsigned count_descriptors(const struct view *v, const struct caller *c, enum view_file file, unsigned most)
{
    unsigned n;

    if (file != VIEW_DATABASE) {
        return descriptors_count(v->filter, c, v->fds[file], file == VIEW_INDEX ? RANGE_INDEX : RANGE_LOG, most);
    }
    n = descriptors_count(v->filter, c, v->fds[file], RANGE_DATABASE, most);
    return n < most ? n + descriptors_count(v->filter, c, v->fds[file], RANGE_PARTIAL, most - n) : n;
}

static void forget(struct spare **at)
{
    struct spare *s = *at;

    *at = s->next;
    free(s);
}

/* Forgets the spares that are out of date: those of ended processes, and those of the caller's that are `fd` or no
 * longer lead to the file. Returns the caller's process, or 0 if there was no spare. The spares' mutex is held. */
static pid_t forget_outdated(struct view *v, const struct caller *c, int fd)
{
    pid_t process = v->spares != NULL ? caller_process(c) : 0;

    for (struct spare **at = &v->spares; *at != NULL;) {
        const struct spare *s = *at;

        if (s->process == process ? s->fd == fd || !leads_to_database(v, c, s->fd)
                                  : kill(s->process, 0) != 0 && errno == ESRCH) {
            forget(at);
        } else {
            at = &(*at)->next;
        }
    }
    return process;
}

static unsigned count_in_use(struct view *v, const struct caller *c, pid_t process, unsigned most)
{
    unsigned n_spares = 0, n;

    for (const struct spare *s = v->spares; s != NULL; s = s->next) {
        n_spares += s->process == process;
    }
    n = count_descriptors(v, c, VIEW_DATABASE, most + n_spares);
    return n > n_spares ? n - n_spares : 0;
}

unsigned view_count_open(struct view *v, const struct caller *c, enum view_file file, unsigned most)
{
    unsigned n;

    if (file != VIEW_DATABASE) {
        return count_descriptors(v, c, file, most);
    }
    pthread_mutex_lock(&v->spares_mutex);
    n = count_in_use(v, c, forget_outdated(v, c, -1), most);
    pthread_mutex_unlock(&v->spares_mutex);
    return n;
}

/* Takes a spare descriptor of the caller's process with this access mode, for its next open. Returns its number, or
 * -1. */
int view_take_spare(struct view *v, const struct caller *c, int mode)
{
    struct spare **at = &v->spares;
    pid_t process;
    int fd;

    pthread_mutex_lock(&v->spares_mutex);
    process = forget_outdated(v, c, -1);
    while (*at != NULL && ((*at)->process != process || (*at)->mode != mode)) {
        at = &(*at)->next;
    }
    fd = *at != NULL ? (*at)->fd : -1;
    if (*at != NULL) {
        forget(at);
    }
    pthread_mutex_unlock(&v->spares_mutex);
    return fd;
}

static void add_spare(struct view *v, const struct caller *c, int fd)
{
    struct spare *s = malloc(sizeof *s);

    if (s != NULL) {
        *s = (struct spare){v->spares, caller_process(c), fd, caller_flags(c, fd) & O_ACCMODE};
        v->spares = s;
    }
}

static void vacate_spares(struct view *v, const struct caller *c, pid_t process)
{
    for (struct spare **at = &v->spares; *at != NULL;) {
        if ((*at)->process == process && descriptors_vacate(c, (*at)->fd)) {
            forget(at);
        } else {
            at = &(*at)->next;
        }
    }
}

/* Returns whether a program that copies the file has moved this descriptor's offset. It cannot become a spare then,
 * because the next open has to begin at the first byte. */
static bool has_been_read_through(const struct caller *c, int fd)
{
    uint64_t offset = 0;

    return !caller_may_write_through(c, fd) && caller_offset(c, fd, &offset) && offset != 0;
}

/* Answers a close of the database: the kernel makes a process's last one, and any other usually leaves a spare. With
 * confirmed reads the view holds the program's locks, so a close releases none. */
int64_t view_close_descriptor(struct view *v, const struct caller *c, bool *was_last)
{
    int fd = (int)c->args[0];
    bool is_last, is_kept;
    pid_t process;

    pthread_mutex_lock(&v->spares_mutex);
    process = forget_outdated(v, c, fd);
    is_last = count_in_use(v, c, process, 2) <= 1;
    is_kept = !is_last && v->confirmed == NULL && !has_been_read_through(c, fd);
    if (is_last) {
        vacate_spares(v, c, process);
    } else if (is_kept) {
        add_spare(v, c, fd);
    }
    pthread_mutex_unlock(&v->spares_mutex);
    *was_last = is_last;
    return is_kept ? 0 : ANSWER_PASS;
}

void view_forget_spares(struct view *v)
{
    while (v->spares != NULL) {
        forget(&v->spares);
    }
}
