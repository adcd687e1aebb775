#include "tools/dust/run/lending.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/byte_lock.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define SOCKET_NAME SYNC_FILE_PREFIX "exec.socket"
#define LOCK_NAME SYNC_FILE_PREFIX "exec.lock" /* only writers may open a file of that name */
#define IS_TAKEN                                                                                                       \
    "another `dust run --data` has this directory already. To run a command beside its program, use `dust exec DIR "   \
    "-- COMMAND`"
#define BORROWERS_MAX 256U /* further ones wait in the socket's queue */

/* In the lock's file. */
enum { LENDER_BYTE, SERVICE_BYTE };

/* What a keeper says, in one byte. */
enum { SAYS_IS_KEEPER = 'k', SAYS_ADDRESS_IS_GONE = 'g' };

static_assert(sizeof(struct address_terms) < sizeof(struct loan_news), "a keeper tells them apart by their size");

struct borrower {
    int socket;
    bool has_token, is_keeper;
    struct loan_news told;
    struct address_terms told_terms;
    uint64_t lease_end_ms; /* the last that this keeper was told */
};

static struct {
    int listener, lock;
    struct borrower borrowers[BORROWERS_MAX];
    unsigned n;
    struct address_terms terms;
    uint64_t abandoned_until_ms; /* the end of the leases of keepers that have gone without a word */
    bool cannot_accept;          /* as without a free descriptor. The listener then stays readable */
} lender = {.listener = -1, .lock = -1};

/* Calls bind or connect with the address of the lender's socket. Returns 0 or -1, as `call` does. */
static int call_with_address(int (*call)(int, const struct sockaddr *, socklen_t), int socket, const char *first)
{
    int directory = open(DATA_DIR(first), O_PATH | O_DIRECTORY | O_CLOEXEC);
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    int result, error;

    if (directory < 0) {
        return -1;
    }

    /* A socket's address is short, so it leads through a descriptor of the directory. */
    snprintf(address.sun_path, sizeof address.sun_path, "/proc/self/fd/%d/" SOCKET_NAME, directory);
    result = call(socket, (const struct sockaddr *)&address, sizeof address);
    error = errno;
    close(directory);
    errno = error;
    return result;
}

static int bind_to(int socket, const struct sockaddr *address, socklen_t size)
{
    return bind(socket, address, size);
}

static int connect_to(int socket, const struct sockaddr *address, socklen_t size)
{
    return connect(socket, address, size);
}

/* ---- the lender ---- */

/* Takes the file lock that makes this process the member's only lender. Returns an exit code. */
static int become_only_lender(const char *first, bool is_service)
{
    int fd = ownership_open(DATA_FILE(first, LOCK_NAME), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC);
    struct flock own = {.l_type = F_WRLCK, .l_start = LENDER_BYTE, .l_len = 1};

    if (fd < 0) {
        return complain(EXIT_FAILED, "cannot create %s: %s", DATA_FILE(first, LOCK_NAME), strerror(errno));
    }

    /* A service locks a second byte, so that another service is refused instead of waiting. */
    if (is_service && !byte_lock(fd, F_WRLCK, SERVICE_BYTE, 1)) {
        close(fd);
        return complain(EXIT_BUSY, IS_TAKEN);
    }
    if (fcntl(fd, F_OFD_SETLK, &own) == 0) {
        lender.lock = fd;
        return EXIT_OK;
    }
    if (!is_service) {
        close(fd);
        return complain(EXIT_BUSY, IS_TAKEN);
    }

    /* The present lender is no service, so it is a single command, which will end. */
    log_notice("waiting for the command that runs in this directory to end");
    while (fcntl(fd, F_OFD_SETLKW, &own) != 0 && errno == EINTR) {
    }
    lender.lock = fd;
    return EXIT_OK;
}

/* Becomes the member's only lender, and listens on the socket to which `dust exec` connects. */
int lending_open(const char *first, bool is_service)
{
    const char *path = DATA_FILE(first, SOCKET_NAME);
    int rv = become_only_lender(first, is_service);

    if (rv != EXIT_OK) {
        return rv;
    }

    /* With the lock held, a socket that is there can only be a former lender's. */
    unlink(path);
    lender.listener = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

    /* Set the mode before the bind, so that no other user can ever connect and get the token. */
    if (lender.listener < 0 || fchmod(lender.listener, S_IRUSR | S_IWUSR) != 0 ||
        call_with_address(bind_to, lender.listener, first) != 0) {
        return complain(EXIT_FAILED, "cannot create the socket %s: %s", path, strerror(errno));
    }
    ownership_inherit(path);
    if (listen(lender.listener, SOMAXCONN) != 0) {
        return complain(EXIT_FAILED, "cannot listen on %s: %s", path, strerror(errno));
    }
    return EXIT_OK;
}

static void remove_borrower(struct borrower *b)
{
    if (b->lease_end_ms > lender.abandoned_until_ms) {
        lender.abandoned_until_ms = b->lease_end_ms;
    }
    close(b->socket);
    *b = lender.borrowers[--lender.n];
}

/* Reads what keepers say, and removes the borrowers that have hung up. */
static void hear_borrowers(void)
{
    for (unsigned i = lender.n; i-- > 0;) {
        struct borrower *b = &lender.borrowers[i];
        char word = 0;
        ssize_t n = recv(b->socket, &word, 1, 0);

        /* A peer that has left messages unread causes this error once, ahead of its last word. */
        if (n < 0 && errno == ECONNRESET) {
            n = recv(b->socket, &word, 1, 0);
        }
        if (word == SAYS_IS_KEEPER) {
            b->is_keeper = true;
            b->has_token = false;
        } else if (word == SAYS_ADDRESS_IS_GONE) {
            b->lease_end_ms = 0;
            remove_borrower(b);
        } else if (n == 0 || (n < 0 && errno != EAGAIN)) {
            remove_borrower(b);
        }
    }
}

static void accept_borrowers(void)
{
    while (lender.listener >= 0 && lender.n < BORROWERS_MAX) {
        int socket = accept4(lender.listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);

        lender.cannot_accept = socket < 0 && errno != EAGAIN;
        if (socket < 0) {
            return;
        }
        lender.borrowers[lender.n++] = (struct borrower){.socket = socket};
    }
}

void lending_tell(struct loan_news news)
{
    assert(news.token == 0 || !news.is_recalled);
    hear_borrowers();
    accept_borrowers();
    for (struct borrower *b = lender.borrowers; b < lender.borrowers + lender.n; b++) {
        bool is_new = !b->is_keeper && memcmp(&b->told, &news, sizeof news) != 0;

        if (is_new && send(b->socket, &news, sizeof news, MSG_NOSIGNAL) == sizeof news) {
            b->told = news;
            b->has_token = b->has_token || news.token != 0;
        }
    }
}

void lending_lend_address(struct address_terms terms)
{
    lender.terms = terms;
    accept_borrowers();
    hear_borrowers();
    for (struct borrower *b = lender.borrowers; b < lender.borrowers + lender.n; b++) {
        bool is_new = b->is_keeper && memcmp(&b->told_terms, &terms, sizeof terms) != 0;

        if (is_new && send(b->socket, &terms, sizeof terms, MSG_NOSIGNAL) == sizeof terms) {
            b->told_terms = terms;
            b->lease_end_ms = terms.lease_end_ms != 0 ? terms.lease_end_ms : b->lease_end_ms;
        }
    }
}

bool lending_has_keeper(void)
{
    for (unsigned i = 0; i < lender.n; i++) {
        if (lender.borrowers[i].is_keeper) {
            return true;
        }
    }
    return false;
}

bool lending_has_lent_address(void)
{
    uint64_t now = clock_boot_ms();

    lending_lend_address(lender.terms); /* a keeper's queue may have been full */
    for (unsigned i = 0; i < lender.n; i++) {
        if (now < lender.borrowers[i].lease_end_ms) {
            return true;
        }
    }
    return now < lender.abandoned_until_ms;
}

int lending_listener(void)
{
    return lender.n < BORROWERS_MAX && !lender.cannot_accept ? lender.listener : -1;
}

bool lending_has_borrowers(void)
{
    hear_borrowers();
    for (unsigned i = 0; i < lender.n; i++) {
        if (lender.borrowers[i].has_token) {
            return true;
        }
    }
    return false;
}

void lending_end_loans(void)
{
    for (unsigned i = lender.n; i-- > 0;) {
        if (lender.borrowers[i].has_token) {
            remove_borrower(&lender.borrowers[i]);
        }
    }
}

void lending_close(void)
{
    while (lender.n != 0) {
        remove_borrower(lender.borrowers);
    }
    if (lender.listener >= 0) {
        close(lender.listener);
        close(lender.lock);
    }
    lender.listener = lender.lock = -1;
}

/* ---- the borrower ---- */

int lending_connect(const char *first)
{
    int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);

    if (fd >= 0 && call_with_address(connect_to, fd, first) != 0) {
        close(fd);
        return -1;
    }
    return fd;
}

bool lending_has_lender(const char *first)
{
    int fd = open(DATA_FILE(first, LOCK_NAME), O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    bool is_locked = fd >= 0 && byte_lock_is_seen(fd, F_WRLCK, LENDER_BYTE, 1);

    fd_close(fd);
    return is_locked;
}

enum loan_event lending_receive(int socket, int timeout_ms, struct loan_news *out)
{
    if (poll(&(struct pollfd){.fd = socket, .events = POLLIN}, 1, timeout_ms) <= 0) {
        return LOAN_QUIET;
    }
    return recv(socket, out, sizeof *out, 0) == sizeof *out ? LOAN_NEWS : LOAN_LENDER_GONE;
}

/* ---- the keeper ---- */

static bool say(int socket, char word)
{
    return send(socket, &word, 1, MSG_NOSIGNAL) == 1;
}

int lending_connect_keeper(const char *first)
{
    int file = open(DATA_FILE(first, SOCKET_NAME), O_PATH | O_NOFOLLOW | O_CLOEXEC);
    int fd = file >= 0 ? socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0) : -1;
    struct sockaddr_un address = {.sun_family = AF_UNIX};

    fd_link(file, address.sun_path);
    if (fd >= 0 && (connect_to(fd, (struct sockaddr *)&address, sizeof address) != 0 || !say(fd, SAYS_IS_KEEPER))) {
        fd_release(&fd);
    }
    fd_close(file);
    return fd;
}

enum loan_event lending_receive_terms(int socket, int timeout_ms, struct address_terms *out)
{
    enum loan_event event = LOAN_QUIET;

    poll(&(struct pollfd){.fd = socket, .events = POLLIN}, 1, timeout_ms);
    for (;;) {
        struct address_terms terms;
        ssize_t n = recv(socket, &terms, sizeof terms, MSG_TRUNC);

        if (n <= 0) {
            return n < 0 && errno == EAGAIN ? event : LOAN_LENDER_GONE;
        }
        if (n == sizeof terms) {
            *out = terms;
            event = LOAN_NEWS;
        }
    }
}

void lending_return_address(int socket)
{
    say(socket, SAYS_ADDRESS_IS_GONE);
}
