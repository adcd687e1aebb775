#include "tools/dust/run/pause/resume_request.h"

#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/text.h"
#include "vfs/util/acl.h"
#include "vfs/util/fd.h"

#define SOCKET_NAME ".resume-dust"
#define CHOICE_WAIT_MS 2000

/* A message of `dust run` is a struct err whose code is one of enum resume_outcome. */

/* A socket's address is short, so it leads through a descriptor of the directory. Returns that, or -1. */
static int open_address(const char *directory, struct sockaddr_un *out)
{
    int fd = open(directory, O_PATH | O_DIRECTORY | O_CLOEXEC);

    *out = (struct sockaddr_un){.sun_family = AF_UNIX};
    snprintf(out->sun_path, sizeof out->sun_path, "/proc/self/fd/%d/" SOCKET_NAME, fd);
    return fd;
}

static bool is_readable(int socket, int wait_ms)
{
    return poll(&(struct pollfd){.fd = socket, .events = POLLIN}, 1, wait_ms) > 0;
}

/* ---- `dust run` ---- */

static bool may_ask(int socket, int directory)
{
    struct ucred peer;
    struct stat st;

    if (getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &peer, &(socklen_t){sizeof peer}) != 0) {
        return false;
    }
    return peer.uid == 0 || peer.uid == geteuid() || (fstat(directory, &st) == 0 && peer.uid == st.st_uid);
}

static bool receive_choice(int socket, enum resume_choice *out)
{
    unsigned char choice;

    if (!is_readable(socket, CHOICE_WAIT_MS) || recv(socket, &choice, 1, 0) != 1 || choice > USE_CLUSTER) {
        return false;
    }
    *out = choice;
    return true;
}

bool resume_request_take(struct resume_request *request, const char *directory)
{
    struct sockaddr_un address;
    int parent, fd;

    if (request->socket >= 0) {
        return true;
    }
    parent = open_address(directory, &address);
    if (parent < 0) {
        return false;
    }
    fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd >= 0 && connect(fd, (struct sockaddr *)&address, sizeof address) == 0 && may_ask(fd, parent) &&
        receive_choice(fd, &request->choice)) {
        request->socket = fd;
    } else if (fd >= 0) {
        close(fd);
    }
    close(parent);
    return request->socket >= 0;
}

static void send_message(const struct resume_request *request, const struct err *message)
{
    if (request->socket >= 0) {
        poll(&(struct pollfd){.fd = request->socket, .events = POLLOUT}, 1, CHOICE_WAIT_MS);
        (void)send(request->socket, message, sizeof *message, MSG_NOSIGNAL);
    }
}

void resume_request_tell(const struct resume_request *request, const char *format, ...)
{
    struct err line = {.code = 0};
    va_list arguments;

    va_start(arguments, format);
    err_setv(&line, RESUME_UNDER_WAY, format, arguments);
    va_end(arguments);
    log_notice("%s", line.text);
    send_message(request, &line);
}

void resume_request_answer(struct resume_request *request, const char *refusal)
{
    struct err answer = {.code = RESUME_DONE};

    if (refusal != NULL) {
        err_set(&answer, RESUME_REFUSED, "%s", refusal);
    }
    send_message(request, &answer);
    fd_close(request->socket);
    *request = NO_RESUME_REQUEST;
}

/* ---- `dust resume` ---- */

int resume_listen(const char *directory)
{
    struct sockaddr_un address;
    int parent = open_address(directory, &address), fd, made;
    struct acl for_all;
    struct stat st;

    if (parent < 0) {
        return -1;
    }
    unlinkat(parent, SOCKET_NAME, 0);
    fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);

    if (fd >= 0 && (bind(fd, (struct sockaddr *)&address, sizeof address) != 0 || listen(fd, 1) != 0)) {
        fd_release(&fd);
    }

    /* The user of `dust run` is not known here. Whoever else connects learns only the choice. A link in the socket's place is not
     * followed. */
    made = openat(parent, SOCKET_NAME, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fstat(made, &st) == 0 && S_ISSOCK(st.st_mode) && st.st_nlink == 1) {
        acl_from_mode(DEFFILEMODE, &for_all);
        acl_write(FD_LINK(made), &for_all);
    }
    fd_close(made);
    close(parent);
    return fd;
}

void resume_stop_listening(int listener, const char *directory)
{
    int parent = open(directory, O_PATH | O_DIRECTORY | O_CLOEXEC);

    close(listener);
    if (parent >= 0) {
        unlinkat(parent, SOCKET_NAME, 0);
        close(parent);
    }
}

enum resume_outcome resume_serve(int listener, enum resume_choice choice, int wait_ms, struct err *refusal)
{
    int fd = is_readable(listener, wait_ms) ? accept4(listener, NULL, NULL, SOCK_CLOEXEC) : -1;
    enum resume_outcome outcome = RESUME_UNDER_WAY;

    if (fd < 0) {
        return RESUME_UNHEARD;
    }
    (void)send(fd, &(unsigned char){choice}, 1, MSG_NOSIGNAL);
    while (outcome == RESUME_UNDER_WAY && recv(fd, refusal, sizeof *refusal, 0) == sizeof *refusal) {
        refusal->text[sizeof refusal->text - 1] = '\0';
        if (refusal->code == RESUME_UNDER_WAY) {
            print_line("%s", refusal->text);
            fflush(stdout);
        } else {
            outcome = refusal->code == RESUME_DONE ? RESUME_DONE : RESUME_REFUSED;
        }
    }
    close(fd);
    return outcome;
}
