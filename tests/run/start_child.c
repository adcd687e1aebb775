/* start_child CALL SCRIPT: empties its environment but for OWN, and has a shell run the script by means of that call. */
#include <fcntl.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define SHELL "/bin/sh"

static const char *call;

static int is(const char *name)
{
    return strcmp(call, name) == 0;
}

static void with_given_environment(char **argv, char **envp)
{
    pid_t child;

    if (is("execve")) {
        execve(SHELL, argv, envp);
    } else if (is("execvpe")) {
        execvpe("sh", argv, envp);
    } else if (is("execle")) {
        execle(SHELL, argv[0], argv[1], argv[2], NULL, envp);
    } else if (is("fexecve")) {
        fexecve(open(SHELL, O_RDONLY | O_CLOEXEC), argv, envp);
    } else if (is("execveat")) {
        execveat(AT_FDCWD, SHELL, argv, envp, 0);
    } else if (is("SYS_execve")) {
        syscall(SYS_execve, SHELL, argv, envp);
    } else if (is("SYS_execveat")) {
        syscall(SYS_execveat, AT_FDCWD, SHELL, argv, envp, 0);
    } else if (is("posix_spawn")) {
        posix_spawn(&child, SHELL, NULL, NULL, argv, envp);
    } else if (is("posix_spawnp")) {
        posix_spawnp(&child, "sh", NULL, NULL, argv, envp);
    }
}

/* Returns the wait status. */
static int with_own_environment(char **argv)
{
    int status = 0;

    if (is("execv")) {
        execv(SHELL, argv);
    } else if (is("execvp")) {
        execvp("sh", argv);
    } else if (is("execl")) {
        execl(SHELL, argv[0], argv[1], argv[2], NULL);
    } else if (is("execlp")) {
        execlp("sh", argv[0], argv[1], argv[2], NULL);
    } else if (is("system")) {
        return system(argv[2]);
    } else if (is("popen")) {
        FILE *input = popen(argv[2], "w");

        return input != NULL ? pclose(input) : -1;
    }
    wait(&status);
    return status;
}

int main(int argc, char **argv)
{
    char *shell[] = {"sh", "-c", argv[argc - 1], NULL}, *own[] = {"OWN=it's mine", NULL};
    int status;

    call = argv[1];
    clearenv();
    with_given_environment(shell, own);
    putenv(own[0]);
    status = with_own_environment(shell);
    return environ[1] == NULL ? WEXITSTATUS(status) : 1;
}
