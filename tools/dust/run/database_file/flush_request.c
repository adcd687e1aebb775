#include "tools/dust/run/database_file/flush_request.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "tools/dust/common/local_files.h"
#include "tools/dust/run/database_file/mappings.h"
#include "tools/dust/run/database_file/names.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/fd.h"

#define LOOK_MS 200 /* between two tests of whether the answer is still wanted */
#define NO_SOCKET (-3)

bool flush_request_is_expected(const char *first)
{
    char path[DATA_PATH_SIZE];

    return first != NULL && access(data_file(path, sizeof path, first, FLUSH_SOCKET, 0U), F_OK) == 0;
}

void flush_request_init(struct flush_request *r, enum flush_kind kind, const struct stat *st)
{
    r->kind = kind;
    r->mode = st->st_mode;
    r->device = st->st_dev;
    r->inode = st->st_ino;
    r->size = (uint64_t)st->st_size;
    r->n_links = st->st_nlink;
    r->path[0] = '\0';
}

enum flush_kind flush_kind_of_open(int flags)
{
    if ((flags & (O_APPEND | O_TRUNC)) == O_APPEND) {
        return FLUSH_OPEN_APPEND;
    }
    return (flags & O_ACCMODE) == O_WRONLY ? FLUSH_OPEN_WRITE_ONLY : FLUSH_OPEN_READ_WRITE;
}

bool flush_fallocate_overwrites(int mode)
{
    return (mode & ~FALLOC_FL_KEEP_SIZE) != 0;
}

static bool is_other_file(const struct mapping *m, void *st)
{
    return m->inode != ((const struct stat *)st)->st_ino;
}

/* FLUSH_FILE makes the holder read all of the file, which would be costly for each line of a log. */
enum flush_kind flush_kind_of_descriptor(pid_t process, int flags, const struct stat *st)
{
    struct stat file = *st;
    bool may_be_mapped;

    if ((flags & O_APPEND) == 0 || st->st_size < LARGE_FILE_BYTES) {
        return FLUSH_FILE;
    }
    may_be_mapped = (flags & O_ACCMODE) != O_WRONLY && !mappings_visit(mappings_open(process), is_other_file, &file);
    return may_be_mapped ? FLUSH_FILE : FLUSH_WRITES;
}

/* ---- sending ---- */

/* Connects to the holder's socket with this number. A long path does not fit into an address, which then leads through
 * a descriptor of the directory. Returns 0 or an errno value. */
static int connect_to(int fd, const char *first, unsigned number)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    char path[DATA_PATH_SIZE];
    int directory = -1, error;

    data_file(path, sizeof path, first, FLUSH_SOCKET, number);
    if (strlen(path) < sizeof address.sun_path) {
        memcpy(address.sun_path, path, strlen(path) + 1);
    } else {
        directory = open(data_dir(path, sizeof path, first), O_PATH | O_DIRECTORY | O_CLOEXEC);
        if (directory < 0) {
            return errno;
        }
        snprintf(address.sun_path, sizeof address.sun_path, "/proc/self/fd/%d/" FLUSH_SOCKET, directory, number);
    }
    do {
        error = connect(fd, (struct sockaddr *)&address, sizeof address) == 0 ? 0 : errno;
    } while (error == EINTR);
    fd_close(directory);
    return error;
}

static int await_answer(const struct flush_sender *sender, int fd)
{
    int32_t answer;

    while (poll(&(struct pollfd){fd, POLLIN, 0}, 1, LOOK_MS) <= 0) {
        if (sender->is_wanted != NULL && !sender->is_wanted(sender->ctx)) {
            return EIO;
        }
    }
    return recv(fd, &answer, sizeof answer, 0) == sizeof answer ? answer : EIO;
}

static int exchange(const struct flush_sender *sender, int fd, const struct flush_request *r)
{
    size_t size = offsetof(struct flush_request, path) + strlen(r->path) + 1;

    if (send(fd, r, size, MSG_NOSIGNAL) < 0) {
        return EIO;
    }
    return r->kind >= FLUSH_OPEN_APPEND ? 0 : await_answer(sender, fd);
}

/* Returns an answer, or NO_SOCKET if there is none with this number or a higher one. */
static int ask_holder(const struct flush_sender *sender, unsigned number, const struct flush_request *r)
{
    int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    int error = fd >= 0 ? connect_to(fd, sender->first, number) : errno;
    int answer = NO_SOCKET;

    if (error == 0) {
        answer = exchange(sender, fd, r);
    } else if (error == ECONNREFUSED) {
        answer = FLUSH_NOT_REPLICATED;
    } else if (error == EMFILE || error == ENFILE || error == ENOMEM || error == ENOBUFS) {
        answer = FLUSH_NOT_SENT;
    }
    fd_close(fd);
    return answer;
}

bool flush_request_is_dusts(const char *path)
{
    if (path[0] == '\0' || strlen(path) >= PATH_SIZE) {
        return false;
    }
    return path_is_in_state(path) || names_is_journal(path) || names_is_member(path);
}

/* Sends the request to each holder on this member in turn, and combines their answers. */
int flush_request_send(const struct flush_sender *sender, const struct flush_request *r)
{
    int result = FLUSH_NOT_REPLICATED;

    /* A holder may itself be waiting for the flush of one of dust's files, so that must not wait for the holder. */
    if (flush_request_is_dusts(r->path)) {
        return 0;
    }

    /* Each lock has a holder of its own, and any of them may replicate the file. The first error ends the round. */
    for (unsigned number = 0; number < FLUSH_SOCKETS_MAX && result <= 0; number++) {
        int answer = ask_holder(sender, number, r);

        if (answer == NO_SOCKET) {
            break;
        }
        if (answer == FLUSH_NOT_SENT) {
            return answer;
        }
        if (answer != FLUSH_NOT_REPLICATED) {
            result = answer;
        }
    }
    return result;
}

int flush_request_result(int answer, const char *covered, const char *path)
{
    bool can_judge;

    if (answer >= 0) {
        return answer;
    }

    /* The program that has the lock must not be told that a file is safe when no holder has stored it. */
    can_judge = covered != NULL && path[0] != '\0';
    if (can_judge) {
        return local_files_is_covered(covered, path) ? EIO : 0;
    }

    /* Only a holder could say whether the file is replicated. If none listens, it is not. */
    return answer == FLUSH_NOT_SENT ? EIO : 0;
}

/* ---- msync ---- */

struct range_flush {
    uint64_t start, end;
    int (*send)(const struct flush_request *r, void *ctx);
    void *ctx;
    int error;
};

/* Sends a request for one mapping if it overlaps the range. Returns whether to go on with the next. */
static bool flush_mapping(const struct mapping *m, void *ctx)
{
    struct range_flush *flush = ctx;
    struct flush_request r;
    struct stat st;

    if (m->end <= flush->start) {
        return true;
    }
    if (m->start >= flush->end) {
        return false;
    }
    mapping_describe(m, &st);
    flush_request_init(&r, FLUSH_FILE, &st);
    snprintf(r.path, sizeof r.path, "%s", m->path);
    flush->error = flush->send(&r, flush->ctx);
    return flush->error <= 0;
}

int flush_request_for_mappings(
    int list, uint64_t address, uint64_t length, int (*send)(const struct flush_request *r, void *ctx), void *ctx)
{
    struct range_flush flush = {.start = address, .end = address + length, .send = send, .ctx = ctx};

    mappings_visit(list, flush_mapping, &flush);
    return flush.error > 0 ? flush.error : 0;
}
