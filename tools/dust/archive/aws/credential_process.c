/* Two shells run in a process group of their own: a guard, and then the command. The guard reads a pipe that only dust
 * can write to, and kills the group if that ends. So the command does not outlive dust, however dust ends.
 *
 * States: the guard runs; both run; the command has ended or is killed; the guard is killed.
 *
 * Invariants:
 * - A child has descriptors 0 to 2 and no others, none of them dust's. No signal is blocked or ignored in it.
 * - Both are reaped before the function returns. The guard is reaped last, so the group's id is not reused before.
 * - No error has the command's arguments or its standard output, which may hold secrets.
 *
 * Failures:
 * - The command hangs, prints without end, or the request is cancelled: the whole group is killed.
 * - It leaves a process behind that holds its output open: the command's exit ends the wait, not the end of the output.
 * - dust was started with SIGCHLD ignored, so there is no exit status: the output decides. */
#include "tools/dust/archive/aws/credential_process.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define GUARD "read -r line; kill -s KILL 0"
#define TIMEOUT_S 30
#define POLL_MS 20
#define OUTPUT_MAX ((size_t)64 << 10)
#define COMPLAINT_MAX 200

/* The exit statuses that a shell gives. */
#define SHELL_NOT_EXECUTABLE 126
#define SHELL_NOT_FOUND 127
#define SHELL_SIGNAL_BASE 128

enum { LIFELINE, OUTPUT, ERRORS, N_PIPES };

struct child {
    pid_t guard, command; /* 0: not started, or reaped */
    int pipes[N_PIPES][2];
    int status;
    struct buffer *output, errors;
};

/* Starts /bin/sh on a script, with these standard descriptors and in this process group. A descriptor of -1 stands for
 * /dev/null, and a group of 0 for a new one. Returns 0 or an errno. */
static int start_shell(const char *script, const int descriptors[3], pid_t group, pid_t *pid)
{
    char *const arguments[] = {(char *)"sh", (char *)"-c", (char *)script, NULL};
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
    sigset_t none, all;
    int error = 0;

    /* The child would otherwise inherit the signals that dust blocks or ignores. */
    sigemptyset(&none);
    sigfillset(&all);
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF);
    posix_spawnattr_setpgroup(&attributes, group);
    posix_spawnattr_setsigmask(&attributes, &none);
    posix_spawnattr_setsigdefault(&attributes, &all);
    posix_spawn_file_actions_init(&actions);
    for (int fd = 0; error == 0 && fd < 3; fd++) {
        error = descriptors[fd] >= 0 ? posix_spawn_file_actions_adddup2(&actions, descriptors[fd], fd)
                                     : posix_spawn_file_actions_addopen(&actions, fd, "/dev/null", O_RDWR, 0);
    }
    if (error == 0) {
        error = posix_spawn_file_actions_addclosefrom_np(&actions, 3);
    }
    if (error == 0) {
        error = posix_spawn(pid, "/bin/sh", &actions, &attributes, arguments, environ);
    }
    posix_spawn_file_actions_destroy(&actions);
    posix_spawnattr_destroy(&attributes);
    return error;
}

/* Creates the pipes, and starts the guard and the command. Returns 0 or an errno. */
static int start(struct child *c, const char *command)
{
    int error;

    fd_reserve();
    for (int i = 0; i < N_PIPES; i++) {
        if (pipe2(c->pipes[i], O_CLOEXEC) != 0 || (i != LIFELINE && fcntl(c->pipes[i][0], F_SETFL, O_NONBLOCK) != 0)) {
            return errno;
        }
    }

    /* The guard comes first, so that the command never runs without it, and can join its process group. */
    error = start_shell(GUARD, (int[]){c->pipes[LIFELINE][0], -1, -1}, 0, &c->guard);
    if (error == 0) {
        error = start_shell(command, (int[]){-1, c->pipes[OUTPUT][1], c->pipes[ERRORS][1]}, c->guard, &c->command);
    }

    /* Only the command keeps the writing ends, so that the end of its output can be seen. */
    fd_release(&c->pipes[OUTPUT][1]);
    fd_release(&c->pipes[ERRORS][1]);
    return error;
}

/* Reads what is there, until the buffer has more than OUTPUT_MAX bytes. Returns false if memory runs out. */
static bool drain(int *fd, struct buffer *into)
{
    while (*fd >= 0 && into->len <= OUTPUT_MAX) {
        char piece[4096];
        ssize_t n = read(*fd, piece, sizeof piece);

        if (n == 0) {
            fd_release(fd);
        } else if (n < 0) {
            break;
        } else if (!buffer_append(into, piece, (size_t)n)) {
            return false;
        }
    }
    return true;
}

/* Collects the command's output until it exits, runs out of time or prints too much, or the request is cancelled. */
static int wait_for_exit(struct child *c, const char *what, const atomic_bool *cancelled, struct err *e)
{
    for (uint64_t end = clock_ms() + TIMEOUT_S * 1000; c->command != 0;) {
        struct pollfd ready[] = {{c->pipes[OUTPUT][0], POLLIN, 0}, {c->pipes[ERRORS][0], POLLIN, 0}};

        if (cancelled != NULL && atomic_load(cancelled)) {
            return err_set(e, DUST_INTERRUPTED, "interrupted");
        }
        if (clock_ms() > end) {
            return err_set(
                e, DUST_AGAIN, "%s has not ended within %d s. Check that it works without a terminal", what, TIMEOUT_S);
        }

        /* Look for the exit before reading, so that the last round gets all that the command has printed. An error of
         * waitpid counts as an exit too: with SIGCHLD ignored there is no status. */
        poll(ready, 2, POLL_MS);
        if (waitpid(c->command, &c->status, WNOHANG) != 0) {
            c->command = 0;
        }
        if (c->errors.len > OUTPUT_MAX) { /* only the end is shown */
            memmove(c->errors.data, c->errors.data + c->errors.len - OUTPUT_MAX / 2, OUTPUT_MAX / 2);
            c->errors.len = OUTPUT_MAX / 2;
        }
        if (!drain(&c->pipes[OUTPUT][0], c->output) || !drain(&c->pipes[ERRORS][0], &c->errors)) {
            return out_of_memory(e);
        }
        if (c->output->len > OUTPUT_MAX) {
            return err_set(e, DUST_MISUSE, "%s prints more than %zu KiB. It must print only the credentials", what,
                OUTPUT_MAX >> 10);
        }
    }
    return DUST_OK;
}

static void reap(pid_t pid)
{
    while (pid != 0 && waitpid(pid, NULL, 0) < 0 && errno == EINTR) {
    }
}

/* Kills and reaps both children, and closes the pipes. */
static void finish(struct child *c)
{
    if (c->command != 0) {
        kill(c->command, SIGKILL); /* it may have left the group */
    }

    /* If the command has not ended by itself, its whole group is killed. Otherwise only the guard is. */
    if (c->guard != 0) {
        kill(c->command != 0 ? -c->guard : c->guard, SIGKILL);
    }
    reap(c->command);
    reap(c->guard);
    for (int i = 0; i < N_PIPES; i++) {
        fd_release(&c->pipes[i][0]);
        fd_release(&c->pipes[i][1]);
    }
    buffer_free(&c->errors);
}

/* Gives ": " and the last line of the standard error, or "" if there is none or it looks like credentials. */
static void find_complaint(const struct buffer *errors, char out[COMPLAINT_MAX])
{
    static const char *const secrets[] = {"AccessKey", "ACCESS_KEY", "access_key", "SessionToken", "SESSION_TOKEN"};
    size_t end = errors->len, first;

    out[0] = '\0';
    while (end > 0 && (errors->data[end - 1] <= ' ' || errors->data[end - 1] == '.')) {
        end--;
    }
    for (first = end; first > 0 && (errors->data[first - 1] >= ' ' || errors->data[first - 1] == '\t'); first--) {
    }
    for (size_t i = 0; first < end && i < sizeof secrets / sizeof secrets[0]; i++) {
        first = memmem(errors->data + first, end - first, secrets[i], strlen(secrets[i])) != NULL ? end : first;
    }
    if (first < end) {
        snprintf(out, COMPLAINT_MAX, ": %.*s", (int)(end - first), (const char *)errors->data + first);
    }
}

static int check_status(const struct child *c, const char *what, struct err *e)
{
    int code = WIFEXITED(c->status) ? WEXITSTATUS(c->status) : SHELL_SIGNAL_BASE + WTERMSIG(c->status);
    bool cannot_run = code == SHELL_NOT_EXECUTABLE || code == SHELL_NOT_FOUND;
    char complaint[COMPLAINT_MAX];

    if (code == 0) {
        return DUST_OK;
    }
    find_complaint(&c->errors, complaint);
    return err_set(e, cannot_run ? DUST_MISUSE : DUST_AGAIN, "%s failed with exit status %d%s. %s", what, code,
        complaint, cannot_run ? "Give the full path of an executable file" : "Run it as this user to see why");
}

int credential_process_run(
    const char *command, const char *what, const atomic_bool *cancelled, struct buffer *output, struct err *e)
{
    struct child c = {.pipes = {{-1, -1}, {-1, -1}, {-1, -1}}, .output = output};
    int error = start(&c, command), rv;

    if (error != 0) {
        rv = err_set(e, DUST_AGAIN, "cannot start /bin/sh for %s: %s", what, strerror(error));
    } else {
        rv = wait_for_exit(&c, what, cancelled, e);
        if (rv == DUST_OK) {
            rv = check_status(&c, what, e);
        }
    }
    finish(&c);
    return rv;
}
