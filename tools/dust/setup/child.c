#include "tools/dust/setup/child.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/dust/cli/config_file.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/run/user.h"
#include "tools/dust/setup/dialog.h"

/* Removes the DUST_ variables, which would override the file of flags, except the one that says where that file is. */
static void unset_own_variables(void)
{
    char name[256];

    for (size_t i = 0; environ[i] != NULL;) {
        const char *entry = environ[i];

        snprintf(name, sizeof name, "%.*s", (int)strcspn(entry, "="), entry);
        if (strncmp(name, "DUST_", strlen("DUST_")) == 0 && strcmp(name, CONFIG_DIRECTORY_VARIABLE) != 0) {
            unsetenv(name);
        }

        /* unsetenv() moves the later entries up, so advance only if this one has stayed. */
        i += environ[i] == entry;
    }
}

/* Turns the forked process into the command, which runs as `user` with its stdout on `output`. */
static _Noreturn void become_child(uid_t user, const char *variable, const char *const *words, int output, pid_t parent)
{
    int input = open("/dev/null", O_RDONLY | O_CLOEXEC);
    sigset_t none;

    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    unset_own_variables();
    if (variable != NULL) {
        putenv((char *)variable);
    }
    if (input < 0 || dup2(input, STDIN_FILENO) < 0 || dup2(output, STDOUT_FILENO) < 0 || chdir("/") != 0) {
        _exit(complain(EXIT_FAILED, "cannot prepare to run %s: %s", words[0], strerror(errno)));
    }
    if (user != geteuid() && user_become(user) != EXIT_OK) {
        _exit(EXIT_FAILED);
    }
    prctl(PR_SET_PDEATHSIG, SIGKILL); /* a change of the user would have cleared it */

    /* If the parent has died before that call, no signal will come. */
    if (getppid() == parent) {
        execvp(words[0], (char *const *)words);
    }
    _exit(complain(EXIT_FAILED, "user %u cannot run %s: %s", (unsigned)user, words[0], strerror(errno)));
}

static const char *read_to_end(int fd)
{
    sqlite3_str *text = sqlite3_str_new(NULL);
    char bytes[4096];

    for (ssize_t n; (n = read(fd, bytes, sizeof bytes)) > 0;) {
        sqlite3_str_append(text, bytes, (int)n);
    }
    return formatted("%z", sqlite3_str_finish(text));
}

/* Runs a command as `user`, collects its standard output, and returns whether it has exited with 0. */
bool child_run_with(uid_t user, const char *variable, const char *const *words, const char **output)
{
    pid_t parent = getpid(), child = -1;
    int ends[2] = {-1, -1}, status = -1;
    const char *text;

    fflush(stdout);
    if (pipe2(ends, O_CLOEXEC) == 0) {
        child = fork();
    }
    if (child == 0) {
        become_child(user, variable, words, ends[1], parent);
    }
    if (child < 0) {
        complain(EXIT_FAILED, "cannot start a process: %s", strerror(errno));
    }

    /* Without a child, the read finds nothing, and the result is false. */
    close(ends[1]);
    text = read_to_end(ends[0]);
    close(ends[0]);
    if (output != NULL) {
        *output = text;
    }
    return child > 0 && waitpid(child, &status, 0) == child && status == 0;
}

bool child_run(uid_t user, const char *const *words, const char **output)
{
    return child_run_with(user, NULL, words, output);
}

const char *own_program(void)
{
    static char path[PATH_MAX];

    return realpath("/proc/self/exe", path) != NULL ? path : "dust";
}
