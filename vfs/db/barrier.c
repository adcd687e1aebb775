#include "vfs/db/barrier.h"

#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vfs/paths/data_dir.h"
#include "vfs/paths/own_fds.h"
#include "vfs/store/lock_info.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"
#include "vfs/util/wait_scope.h"

#define LOOK_MS 100
#define LOOK_FOR_FILES_MS 1000U
#define CANNOT "cannot commit, because the files that the program has written are not stored (dust run --files): "

void barrier_init(struct barrier *b)
{
    *b = (struct barrier){.holders[0].token = 0};
    pthread_mutex_init(&b->mutex, NULL);
}

/* Records a holder's token and its signs, which may be NULL, and closes the signs that were there before. */
static void remember(struct barrier *b, struct barrier_holder *h, uint64_t token, const void *signs)
{
    pthread_mutex_lock(&b->mutex);
    for (int i = 0; h->has_signs && i < BARRIER_SIGNS; i++) {
        close(h->signs[i]);
    }
    *h = (struct barrier_holder){.token = token, .has_signs = signs != NULL};
    for (int i = 0; signs != NULL && i < BARRIER_SIGNS; i++) {
        memcpy(&h->signs[i], (const char *)signs + (size_t)i * sizeof(int), sizeof(int));
        own_fds_mark(h->signs[i]);
    }
    pthread_mutex_unlock(&b->mutex);
}

void barrier_close(struct barrier *b)
{
    for (unsigned i = 0; i < BARRIER_HOLDERS; i++) {
        remember(b, &b->holders[i], 0, NULL);
    }
}

int barrier_address(const char *dir, uint64_t token, struct sockaddr_un *out)
{
    int fd = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);

    *out = (struct sockaddr_un){.sun_family = AF_UNIX};
    snprintf(out->sun_path, sizeof out->sun_path, "/proc/self/fd/%d/" BARRIER_SOCKET, fd, (unsigned long long)token);
    return fd;
}

/* Decides whether a commit can go on without asking: this holder is known to have no socket, or neither of its signs
 * can be read. */
static bool need_not_ask(struct barrier *b, const struct barrier_holder *h, uint64_t token, bool *has_signs)
{
    bool is_quiet;

    assert(token != 0); /* which would match the record of an unknown holder */
    pthread_mutex_lock(&b->mutex);
    is_quiet = h->token == token;
    *has_signs = is_quiet && h->has_signs;
    if (*has_signs) {
        is_quiet = poll((struct pollfd[]){{h->signs[0], POLLIN, 0}, {h->signs[1], POLLIN, 0}}, BARRIER_SIGNS, 0) == 0;
    }
    pthread_mutex_unlock(&b->mutex);
    return is_quiet;
}

/* Connects to the socket of the holder with this token. Returns the socket, or -1 with errno. ENOENT only if it has no
 * name, and not if /proc is missing. */
static int connect_to(const char *dir, uint64_t token)
{
    struct sockaddr_un address;
    int directory = barrier_address(dir, token, &address), fd = -1, error;
    struct stat st;

    if (directory < 0) {
        return -1;
    }

    /* Look for the name directly first, because the address leads through /proc, whose absence gives ENOENT too. */
    if (fstatat(directory, patterns_file_name(address.sun_path), &st, 0) == 0) {
        fd = fd_high(socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
    }
    error = errno;
    if (fd >= 0 && connect(fd, (struct sockaddr *)&address, sizeof address) != 0) {
        error = errno != ENOENT ? errno : ECONNREFUSED;
        close(fd);
        fd = -1;
    }
    close(directory);
    errno = error;
    return fd;
}

/* Reads one answer, and keeps the signs that come with it unless `h` is NULL. Returns false if no whole answer has
 * come. */
static bool receive(int fd, struct barrier *b, struct barrier_holder *h, uint64_t token, struct err *answer)
{
    union barrier_control control = {.bytes = {0}};
    struct msghdr message = {.msg_iov = &(struct iovec){answer, sizeof *answer}, .msg_iovlen = 1};
    bool is_received;

    /* Without a control buffer the kernel discards the descriptors, and the next commit asks again. */
    if (h != NULL && fd_left(BARRIER_SIGNS)) {
        fd_reserve();
        message.msg_control = &control;
        message.msg_controllen = sizeof control;
    }
    is_received = recvmsg(fd, &message, MSG_CMSG_CLOEXEC) == sizeof *answer;
    if (h != NULL && control.header.cmsg_len == CMSG_LEN(sizeof h->signs)) {
        remember(b, h, token, CMSG_DATA(&control.header));
    }
    answer->text[sizeof answer->text - 1] = '\0';
    return is_received;
}

/* Waits for the holder's final answer, and closes the socket. Each report of progress begins the timeout again. */
static int await_answer(
    const struct barrier_wait *wait, int fd, struct barrier_holder *h, uint64_t token, struct err *e)
{
    uint64_t heard_ms = clock_ms();
    struct err answer = {.code = BARRIER_PROGRESS};

    if (wait->store != NULL) {
        lock_info_begin_held_up(wait->store);
    }
    while (answer.code == BARRIER_PROGRESS) {
        if (poll(&(struct pollfd){fd, POLLIN, 0}, 1, LOOK_MS) > 0) {
            heard_ms = clock_ms();
            if (!receive(fd, wait->barrier, h, token, &answer)) {
                err_set(&answer, DUST_IO, "`dust run` has stopped watching them. The program has to exit");
            }
        } else if (wait_is_over(heard_ms + wait->timeout_ms)) {
            err_set(&answer, DUST_IO, "that is taking too long. Try again, and see `dust doctor`");
        }

        /* The commit holds the write lock, and must not lose it for being idle. */
        if (wait->store != NULL) {
            lock_info_note_work(wait->store);
        }
    }
    if (wait->store != NULL) {
        lock_info_end_held_up(wait->store);
    }
    close(fd);
    if (answer.code != DUST_OK) {
        return err_set(e, answer.code == DUST_FULL ? DUST_FULL : DUST_IO, CANNOT "%s", answer.text);
    }
    return DUST_OK;
}

/* Waits until the `dust run` that holds the program's own lock has stored the files that were written before this
 * commit. */
int barrier_await(const struct barrier_wait *wait, uint64_t token, struct err *e)
{
    struct barrier_holder *h = &wait->barrier->holders[0];
    bool has_signs;
    int fd;

    if (need_not_ask(wait->barrier, h, token, &has_signs)) {
        return DUST_OK;
    }
    fd = connect_to(wait->dir, token);

    /* `dust run` listens before it starts the program. So without a socket, this token has no files to wait for. */
    if (fd < 0 && errno == ENOENT && !has_signs) {
        remember(wait->barrier, h, token, NULL);
        return DUST_OK;
    }
    if (fd < 0) {
        return err_sys(e, errno, CANNOT "`dust run` cannot be reached");
    }
    return await_answer(wait, fd, has_signs ? NULL : h, token, e);
}

/* Decides whether the token has a socket here. Most locks have no socket on this machine, so that has to be cheap to
 * find out. */
static bool has_socket(const char *dir, uint64_t token)
{
    char path[DATA_PATH_SIZE];

    snprintf(path, sizeof path, "%s/" BARRIER_SOCKET, dir, (unsigned long long)token);
    return access(path, F_OK) == 0;
}

/* Decides whether the holder was first found dead less than a timeout ago. */
static bool has_just_died(const struct barrier_wait *wait, struct barrier_holder *h)
{
    uint64_t now_ms = clock_ms();
    bool is_recent;

    pthread_mutex_lock(&wait->barrier->mutex);
    if (h->lost_ms == 0) {
        h->lost_ms = now_ms;
    }
    is_recent = now_ms - h->lost_ms < wait->timeout_ms;
    pthread_mutex_unlock(&wait->barrier->mutex);
    return is_recent;
}

/* Waits for the files of another lock, if its holder is on this machine. A holder that has been dead for a timeout no
 * longer holds commits up. */
int barrier_await_other(const struct barrier_wait *wait, unsigned place, uint64_t token, struct err *e)
{
    struct barrier_holder *h = &wait->barrier->holders[1 + place % (BARRIER_HOLDERS - 1)];
    bool has_signs;
    int fd;

    if (need_not_ask(wait->barrier, h, token, &has_signs) || !(has_signs || has_socket(wait->dir, token))) {
        return DUST_OK;
    }
    fd = connect_to(wait->dir, token);
    if (fd >= 0) {
        return await_answer(wait, fd, has_signs ? NULL : h, token, e);
    }
    if (errno != ECONNREFUSED && errno != ENOENT) {
        return err_sys(e, errno, CANNOT "`dust run` cannot be reached");
    }
    /* Waiting here would hold the write lock, which the next holder needs in order to take over. */
    if (has_signs && has_just_died(wait, h)) {
        return err_set(e, DUST_STALE, CANNOT "`dust run` has just stopped on this machine. Roll back and retry");
    }
    return DUST_OK;
}

/* Decides whether this member has ever run with --files, and remembers a "no" for a second. A cluster without locks
 * never has tokens, so its commits come here too, and must not pay for it. */
static bool has_had_files(const struct barrier_wait *wait)
{
    char path[DATA_PATH_SIZE];
    uint64_t now_ms = clock_ms();

    if (now_ms < wait->barrier->next_look_ms) {
        return false;
    }
    snprintf(path, sizeof path, "%s/" FLUSH_SOCKET, wait->dir, 0U);
    if (access(path, F_OK) == 0) {
        return true;
    }
    wait->barrier->next_look_ms = now_ms + LOOK_FOR_FILES_MS;
    return false;
}

/* Returns 0 for a name that is not a barrier's socket. */
static uint64_t token_in(const char *name)
{
    char *rest = NULL;
    uint64_t token;

    if (strncmp(name, SYNC_FILE_PREFIX, strlen(SYNC_FILE_PREFIX)) != 0) {
        return 0;
    }
    token = strtoull(name + strlen(SYNC_FILE_PREFIX), &rest, 10);
    return strcmp(rest, ".socket") == 0 ? token : 0;
}

/* Waits for the files of every holder that has a socket in the data directory. It is used while the tokens are not
 * known. */
int barrier_await_any(const struct barrier_wait *wait, struct err *e)
{
    DIR *stream = has_had_files(wait) ? opendir(wait->dir) : NULL;
    int rv = DUST_OK;

    if (stream == NULL) {
        return DUST_OK;
    }
    for (const struct dirent *d; rv == DUST_OK && (d = readdir(stream)) != NULL;) {
        uint64_t token = token_in(d->d_name);

        if (token != 0) {
            rv = barrier_await_other(wait, 0, token, e);
        }
    }
    closedir(stream);
    return rv;
}
