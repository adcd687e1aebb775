#include "tools/dust/cli/short_command.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/processes.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"
#include "vfs/util/typed.h"

#define LOOK_MS 20
#define REAP_MS 1000U
#define SHELL "/bin/sh"

/* A file in memory needs no room on a disk, and no reader. Returns -1 and sets errno on failure. */
static int open_input(const char *text)
{
    int fd = text != NULL ? memfd_create("input", MFD_CLOEXEC) : open("/dev/null", O_RDONLY | O_CLOEXEC);

    if (fd >= 0 && text != NULL && !fd_write_all(fd, text, strlen(text), 0)) {
        close(fd);
        return -1;
    }
    return fd;
}

/* Starts the command, with its stdout and stderr on `output`. Returns 0 or an errno value. */
static int spawn(const struct short_command *c, int output, pid_t *child)
{
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
    sigset_t none, all;
    int error, input = open_input(c->input);

    if (input < 0) {
        return errno;
    }
    sigemptyset(&none);
    sigfillset(&all);
    posix_spawn_file_actions_init(&actions);
    posix_spawnattr_init(&attributes);
    posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO);
    posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO);
    posix_spawn_file_actions_adddup2(&actions, output, STDERR_FILENO);

    /* The command must not inherit dust's blocked signals. It gets its own process group, to be killed as a whole. */
    posix_spawnattr_setsigmask(&attributes, &none);
    posix_spawnattr_setsigdefault(&attributes, &all);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP);
    error =
        posix_spawnp(child, c->argv[0], &actions, &attributes, (char *const *)c->argv, (char *const *)c->environment);
    posix_spawn_file_actions_destroy(&actions);
    posix_spawnattr_destroy(&attributes);
    close(input);
    return error;
}

/* Keeps the beginning of the output, and drops the rest. False at its end. */
static bool read_output(const struct short_command *c, int fd)
{
    size_t kept = strlen(c->output);
    char bytes[65536]; /* all that a pipe holds, because the last read has to empty it */
    ssize_t n = read(fd, bytes, sizeof bytes);

    snprintf(c->output + kept, c->output_size - kept, "%.*s", n > 0 ? (int)n : 0, bytes);
    return n > 0;
}

static bool has_exited(pid_t child)
{
    siginfo_t info = {0};

    return waitid(P_PID, (id_t)child, &info, WEXITED | WNOHANG | WNOWAIT) != 0 || info.si_pid != 0;
}

static bool is_cancelled(const struct short_command *c)
{
    return c->is_cancelled != NULL && c->is_cancelled(c->ctx);
}

/* Collects the command's output until it ends, and then kills its process group. Returns false if it took too long, or
 * was cancelled. */
static bool await_end(const struct short_command *c, pid_t child, int output, int *status)
{
    struct pollfd readable = {.fd = output, .events = POLLIN};
    uint64_t until_ms = clock_ms() + c->timeout_ms;
    bool has_ended = false;

    while (!has_ended && clock_ms() < until_ms && !is_cancelled(c)) {
        has_ended = has_exited(child);
        if (poll(&readable, 1, has_ended ? 0 : LOOK_MS) > 0 && !read_output(c, output)) {
            readable.fd = -1;
        }
    }

    /* The child is reaped only after the kill, so that the id of its group cannot have been reused. */
    kill(-child, SIGKILL);
    for (until_ms = clock_ms() + REAP_MS; waitpid(child, status, WNOHANG) == 0 && clock_ms() < until_ms;) {
        poll(NULL, 0, 1);
    }
    return has_ended;
}

bool short_command_run(const struct short_command *c, char *why, size_t why_size)
{
    char ending[ENDING_SIZE];
    int output[2], status = W_EXITCODE(EXIT_FAILED, 0), error, first_line;
    bool has_ended;
    pid_t child = 0;

    c->output[0] = '\0';
    if (pipe2(output, O_CLOEXEC) != 0) {
        snprintf(why, why_size, "cannot create a pipe: %s", strerror(errno));
        return false;
    }
    error = spawn(c, output[1], &child);
    close(output[1]);
    has_ended = error == 0 && await_end(c, child, output[0], &status);
    close(output[0]);
    first_line = (int)strcspn(c->output, "\r\n");
    if (error != 0) {
        snprintf(why, why_size, "cannot run %s: %s", c->argv[0], strerror(error));
    } else if (!has_ended) {
        snprintf(why, why_size, "the command did not end within %.3g s", (double)c->timeout_ms / 1000);
    } else {
        snprintf(why, why_size, "the command %s%s%.*s", describe_ending(status, ending), first_line != 0 ? ": " : "",
            first_line, c->output);
    }
    return has_ended && status == 0;
}

/* ---- the flag ---- */

bool short_command_is_url(const char *text)
{
    return strncasecmp(text, "http://", strlen("http://")) == 0 ||
           strncasecmp(text, "https://", strlen("https://")) == 0;
}

/* Returns whether the text looks like a URL without its scheme, such as localhost:8000. As a command it could never succeed. */
static bool lacks_scheme(const char *text)
{
    size_t host = strspn(text, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-");

    return strchr(text, ' ') == NULL && text[host] == ':';
}

int short_command_parse(
    const char *flag, const char *example, const char *text, const char *argv[SHORT_COMMAND_WORDS + 1])
{
    static char *copy;
    char *rest = NULL;
    size_t n = 0;

    if (typed_is_blank(text) || lacks_scheme(text)) {
        return complain(EXIT_USAGE, "%s needs a command, or a URL such as %s", flag, example);
    }
    if (access(SHELL, X_OK) == 0) {
        argv[0] = SHELL;
        argv[1] = "-c";
        argv[2] = text;
        argv[3] = NULL;
        return EXIT_OK;
    }

    /* A distroless image has no shell. Split the text into words, and refuse what only a shell could interpret. */
    copy = strdup(text);
    if (copy == NULL) {
        return complain(EXIT_FAILED, "out of memory");
    }
    for (char *word; n < SHORT_COMMAND_WORDS && (word = strtok_r(n == 0 ? copy : NULL, " \t", &rest)) != NULL;) {
        argv[n++] = word;
    }
    argv[n] = NULL;
    if (strpbrk(text, "|&;<>()$`\\\"'") != NULL || n == SHORT_COMMAND_WORDS) {
        return complain(
            EXIT_USAGE, "%s: there is no " SHELL ", so give a URL, or a program with plain arguments", flag);
    }
    return EXIT_OK;
}
