#include "vfs/db/barrier.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vfs/store/lock_info.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"
#include "vfs/util/own_fds.h"

#define TIMEOUTS_MAX 12U
#define LOOK_MS 100
#define CANNOT "cannot commit, because the files that the program has written are not stored (dust run --files): "

void barrier_init(struct barrier *b)
{
    *b = (struct barrier){.token = 0};
    pthread_mutex_init(&b->mutex, NULL);
}

/* `signs` may be NULL. */
static void remember(struct barrier *b, uint64_t token, const void *signs)
{
    pthread_mutex_lock(&b->mutex);
    for (int i = 0; b->has_signs && i < BARRIER_SIGNS; i++) {
        close(b->signs[i]);
    }
    b->token = token;
    b->has_signs = signs != NULL;
    for (int i = 0; signs != NULL && i < BARRIER_SIGNS; i++) {
        memcpy(&b->signs[i], (const char *)signs + (size_t)i * sizeof(int), sizeof(int));
        own_fds_mark(b->signs[i]);
    }
    pthread_mutex_unlock(&b->mutex);
}

void barrier_close(struct barrier *b)
{
    remember(b, 0, NULL);
}

int barrier_address(const char *dir, uint64_t token, struct sockaddr_un *out)
{
    int fd = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);

    *out = (struct sockaddr_un){.sun_family = AF_UNIX};
    snprintf(out->sun_path, sizeof out->sun_path, "/proc/self/fd/%d/" BARRIER_SOCKET, fd, (unsigned long long)token);
    return fd;
}

static bool is_open(struct barrier *b, uint64_t token, bool *has_signs)
{
    bool is_quiet;

    pthread_mutex_lock(&b->mutex);
    is_quiet = b->token == token;
    *has_signs = is_quiet && b->has_signs;
    if (*has_signs) {
        is_quiet = poll((struct pollfd[]){{b->signs[0], POLLIN, 0}, {b->signs[1], POLLIN, 0}}, BARRIER_SIGNS, 0) == 0;
    }
    pthread_mutex_unlock(&b->mutex);
    return is_quiet;
}

/* Returns the socket, or -1 with errno. ENOENT only if it has no name, and not if /proc is missing. */
static int connect_to(const char *dir, uint64_t token)
{
    struct sockaddr_un address;
    int directory = barrier_address(dir, token, &address), fd = -1, error;
    struct stat st;

    if (directory < 0) {
        return -1;
    }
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

/* The signs are dropped if `b` is NULL. */
static bool receive(int fd, struct barrier *b, uint64_t token, struct err *answer)
{
    union barrier_control control = {.bytes = {0}};
    struct msghdr message = {.msg_iov = &(struct iovec){answer, sizeof *answer}, .msg_iovlen = 1};
    bool is_received;

    if (b != NULL && fd_left(BARRIER_SIGNS)) {
        fd_reserve();
        message.msg_control = &control;
        message.msg_controllen = sizeof control;
    }
    is_received = recvmsg(fd, &message, MSG_CMSG_CLOEXEC) == sizeof *answer;
    if (b != NULL && control.header.cmsg_len == CMSG_LEN(sizeof b->signs)) {
        remember(b, token, CMSG_DATA(&control.header));
    }
    answer->text[sizeof answer->text - 1] = '\0';
    return is_received;
}

static int await_answer(
    int fd, struct barrier *b, uint64_t token, uint32_t timeout_ms, struct store *store, struct err *e)
{
    uint64_t began_ms = clock_ms(), heard_ms = began_ms;
    struct err answer = {.code = BARRIER_PROGRESS};

    while (answer.code == BARRIER_PROGRESS) {
        if (poll(&(struct pollfd){fd, POLLIN, 0}, 1, LOOK_MS) > 0) {
            heard_ms = clock_ms();
            if (!receive(fd, b, token, &answer)) {
                return err_set(e, DUST_IO, CANNOT "`dust run` has stopped watching them. The program has to exit");
            }
        } else if (clock_ms() - heard_ms >= timeout_ms ||
                   clock_ms() - began_ms >= (uint64_t)TIMEOUTS_MAX * timeout_ms) {
            return err_set(e, DUST_IO, CANNOT "that is taking too long. Try again, and see `dust doctor`");
        }
        lock_info_note_work(store);
    }
    if (answer.code != DUST_OK) {
        return err_set(e, answer.code == DUST_FULL ? DUST_FULL : DUST_IO, CANNOT "%s", answer.text);
    }
    return DUST_OK;
}

int barrier_await(
    struct barrier *b, const char *dir, uint64_t token, uint32_t timeout_ms, struct store *store, struct err *e)
{
    bool has_signs;
    int fd, rv;

    if (is_open(b, token, &has_signs)) {
        return DUST_OK;
    }
    fd = connect_to(dir, token);
    if (fd < 0 && errno == ENOENT && !has_signs) {
        remember(b, token, NULL);
        return DUST_OK;
    }
    if (fd < 0) {
        return err_sys(e, errno, CANNOT "`dust run` cannot be reached");
    }
    rv = await_answer(fd, has_signs ? NULL : b, token, timeout_ms, store, e);
    close(fd);
    return rv;
}
