/* The socket of a staging file's watcher (pending.h). A connection carries one struct pending_message, and an int in answer. The
 * sender then waits for the connection to end, because a helper process that is exiting may be the member's host. */
#include <errno.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/database_file/pending.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/patterns.h"

#define AFTER_STAGED (&PENDING_SOCKET[sizeof PENDING_STAGED - 1])

static bool listen_at(int fd, const struct sockaddr_un *address)
{
    unlink(address->sun_path);
    (void)fchmod(fd, 0600);
    return bind(fd, (const struct sockaddr *)address, sizeof *address) == 0 && listen(fd, SOMAXCONN) == 0;
}

static bool connect_to(int fd, const struct sockaddr_un *address)
{
    while (connect(fd, (const struct sockaddr *)address, sizeof *address) != 0) {
        if (errno != EINTR) {
            return false;
        }
    }
    return true;
}

/* Creates a socket, and has `attach` bind or connect it to the watcher's address. The path can be too long for a
 * socket's address, so that goes through a descriptor of the directory. */
static int open_socket(const char *staged, bool (*attach)(int fd, const struct sockaddr_un *address))
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    char dir[PATH_SIZE];
    int dir_fd = open(names_directory_of(staged, dir), O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC), fd;

    if (dir_fd < 0) {
        return -1;
    }
    snprintf(address.sun_path, sizeof address.sun_path, "/proc/self/fd/%d/%.40s%s", dir_fd, patterns_file_name(staged),
        AFTER_STAGED);
    fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    if (fd >= 0 && !attach(fd, &address)) {
        close(fd);
        fd = -1;
    }
    close(dir_fd);
    return fd;
}

int pending_listen(const char *staged)
{
    char name[PENDING_NAME_SIZE + sizeof PENDING_SOCKET];
    int fd = open_socket(staged, listen_at);

    snprintf(name, sizeof name, "%s%s", staged, AFTER_STAGED);
    ownership_inherit(name);
    return fd;
}

/* A process that cannot tell has to leave the file alone. */
bool pending_is_watched(const char *staged)
{
    int fd = open_socket(staged, connect_to);

    if (fd < 0) {
        return errno != ENOENT && errno != ECONNREFUSED;
    }
    close(fd);
    return true;
}

int pending_tell(const char *staged, struct pending_message message)
{
    int fd = open_socket(staged, connect_to), answer = PENDING_UNWATCHED;
    ssize_t n;

    if (fd < 0) {
        return PENDING_UNWATCHED;
    }
    n = send(fd, &message, sizeof message, MSG_NOSIGNAL);
    while (n > 0 || (n < 0 && errno == EINTR)) {
        n = recv(fd, &answer, sizeof answer, 0);
    }
    close(fd);
    return answer;
}

bool pending_is_in_scope(const struct pending *p, struct pending_scope scope)
{
    size_t n;

    if (scope.path == NULL) {
        return scope.run != 0 && scope.run == p->run;
    }
    n = strlen(scope.path);
    return strncmp(p->path, scope.path, n) == 0 && (p->path[n] == '\0' || p->path[n] == '/');
}

struct broadcast {
    const char *first;
    struct pending_scope scope;
    struct pending_message message;
    int error;
};

static bool tell_one(void *ctx, const struct pending *p)
{
    char staged[PENDING_NAME_SIZE];
    struct broadcast *b = ctx;

    pending_name(b->first, p->path, PENDING_STAGED, staged);
    if (pending_is_in_scope(p, b->scope)) {
        int answer = pending_tell(staged, b->message);

        b->error = answer > 0 ? answer : b->error;
    } else if (!pending_is_held(staged)) {
        (void)pending_tell(staged, (struct pending_message){.event = PENDING_POLL});
    }
    return false;
}

int pending_tell_all(const char *first, struct pending_scope scope, struct pending_message message)
{
    struct broadcast b = {first, scope, message, 0};

    pending_visit(first, tell_one, &b);
    return b.error;
}
