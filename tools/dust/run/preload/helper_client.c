/* The program's side of helper.h. A process that calls exec() is an ordinary child, whose end the program would be told of. So
 * the helper is the child of a go-between, which is cloned without an exit signal and never calls exec(). Both share the caller's
 * memory as after vfork(), and make their system calls directly. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/dust/run/database_file/helper.h"
#include "tools/dust/run/preload/program.h"

#define STACK_BYTES ((size_t)65536)
#define FALLBACK_DESCRIPTORS 4096

struct launch {
    char *argv[7];
    char *stacks;
    int socket;
};

static int execute(void *arg)
{
    const struct launch *l = arg;
    const uint64_t no_signals = 0;

    syscall(SYS_setsid); /* a signal for the program's group is not to end it halfway */
    syscall(SYS_rt_sigprocmask, SIG_SETMASK, &no_signals, NULL, sizeof no_signals);
    return (int)syscall(SYS_execve, l->argv[0], l->argv, program.environment);
}

/* Starts the helper with the socket as its standard input, and waits for it. It first closes its copies of the
 * program's descriptors, which would keep files locked and connections open. */
static int go_between(void *arg)
{
    const struct launch *l = arg;
    const uint64_t by_default[4] = {0};
    pid_t child;

    /* The program's signal handlers must not run in a process that shares its memory. */
    for (int number = 1; number < NSIG; number++) {
        syscall(SYS_rt_sigaction, number, by_default, NULL, sizeof(uint64_t));
    }
    if (l->socket != STDIN_FILENO) {
        syscall(SYS_dup3, l->socket, STDIN_FILENO, 0);
    }
    syscall(SYS_fcntl, STDIN_FILENO, F_SETFD, 0);
    syscall(SYS_close, STDOUT_FILENO);
    if (syscall(SYS_close_range, STDERR_FILENO + 1, ~0U, 0) != 0) {
        for (int fd = STDERR_FILENO + 1; fd < FALLBACK_DESCRIPTORS; fd++) {
            syscall(SYS_close, fd);
        }
    }

    /* This takes the number of standard output, so that no file of the helper's gets that. */
    syscall(SYS_openat, AT_FDCWD, "/dev/null", O_RDONLY);
    child = clone(execute, l->stacks + STACK_BYTES, CLONE_VM | CLONE_VFORK | SIGCHLD, arg);
    return child > 0 ? (int)syscall(SYS_wait4, child, NULL, 0, NULL) : 0;
}

/* Runs the helper through the go-between, and returns when both have ended. */
static void run_helper(struct launch *l)
{
    sigset_t all, before;
    pid_t child;

    l->stacks = mmap(NULL, 2 * STACK_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
    if (l->stacks == MAP_FAILED) {
        return;
    }

    /* The go-between inherits this mask, so no handler runs there before it has reset them. */
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, &before);
    child = clone(go_between, l->stacks + 2 * STACK_BYTES, CLONE_VM | CLONE_VFORK, l);
    if (child > 0) {
        syscall(SYS_wait4, child, NULL, __WCLONE, NULL);
    }
    sigprocmask(SIG_SETMASK, &before, NULL);
    munmap(l->stacks, 2 * STACK_BYTES);
}

/* Reads the answer of a helper that has ended, with the descriptor that may come with it. */
static struct helper_answer receive(int socket)
{
    struct helper_answer answer;
    union {
        struct cmsghdr header;
        char bytes[CMSG_SPACE(sizeof(int))];
    } room = {.bytes = {0}};
    struct msghdr h = {.msg_iov = &(struct iovec){&answer, sizeof answer},
        .msg_iovlen = 1,
        .msg_control = room.bytes,
        .msg_controllen = sizeof room.bytes};

    if (syscall(SYS_recvmsg, socket, &h, MSG_DONTWAIT | MSG_CMSG_CLOEXEC) != sizeof answer) {
        dprintf(STDERR_FILENO,
            "dust: a call on a database's file has failed, because process %d could not run %s. Check that its user "
            "may\n",
            getpid(), program.command);
        return (struct helper_answer){.error = EIO, .fd = -1};
    }

    /* The kernel drops a descriptor if this process has no free number for it. */
    if (answer.fd >= 0 && h.msg_controllen < CMSG_LEN(sizeof(int))) {
        return (struct helper_answer){.error = EMFILE, .fd = -1};
    }
    if (answer.fd >= 0) {
        memcpy(&answer.fd, CMSG_DATA(&room.header), sizeof answer.fd);
    }
    return answer;
}

/* Runs one operation in a helper process, waits for its end, and reads its answer from a socket pair. It preserves
 * errno. */
struct helper_answer helper_ask(enum helper_operation operation, const char *path, const char *other, int64_t number)
{
    char letter[2] = {(char)operation}, digits[24];
    struct launch l = {.argv = {(char *)program.command, (char *)HELPER_ARGUMENT, letter, (char *)path,
                           (char *)(other != NULL ? other : ""), digits}};
    struct helper_answer answer = {.fd = -1};
    int saved = errno, ends[2];

    snprintf(digits, sizeof digits, "%" PRId64, number);
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) {
        answer.error = errno;
    } else {
        l.socket = ends[0];
        run_helper(&l);
        syscall(SYS_close, ends[0]); /* so the descriptor that arrives is the lowest free one, as after open() */
        answer = receive(ends[1]);
        syscall(SYS_close, ends[1]);
    }
    errno = saved;
    return answer;
}
