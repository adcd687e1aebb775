/* exec_calls - the calls by which a program could leave dust behind: those that start another program (child_environment.h), and
 * the one that sets up io_uring. The C library's functions call each other directly, so each needs its own stand-in. Part of
 * libdust-run and libdust-data. */
#include <alloca.h>
#include <spawn.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/run/preload/child_environment.h"
#include "tools/dust/run/preload/interpose.h"
#include "tools/dust/run/preload/program.h"

typedef int (*exec_fn)(const char *file, char *const argv[], char *const envp[]);
typedef long (*syscall_fn)(long number, ...);

/* ---- syscall() ---- */

static syscall_fn real_syscall(void)
{
    static _Atomic(syscall_fn) real;

    if (real == NULL) {
        real = (syscall_fn)dlsym(RTLD_NEXT, "syscall");
    }
    return real;
}

/* dlsym() is not safe in a signal handler. */
__attribute__((constructor)) static void find_syscall(void)
{
    real_syscall();
}

static int raw_execve(const char *path, char *const argv[], char *const envp[])
{
    return (int)real_syscall()(SYS_execve, path, argv, envp);
}

/* Calls an exec function with the environment that keeps dust in the new program. This and the next are not inlined, so
 * that other system calls do not need their stack. */
__attribute__((noinline)) static int execute(exec_fn next, const char *file, char *const argv[], char *const envp[])
{
    struct child_environment child;

    if (child_environment_init(&child, file, envp)) {
        next(file, argv, child.entries);
        child_environment_deinit(&child);
    }
    return -1;
}

__attribute__((noinline)) static int execute_at(
    int dirfd, const char *path, char *const argv[], char *const envp[], int flags)
{
    struct child_environment child;

    if (child_environment_init(&child, path, envp)) {
        real_syscall()(SYS_execveat, dirfd, path, argv, child.entries, flags);
        child_environment_deinit(&child);
    }
    return -1;
}

/* Stands in for syscall(), through tools/dust/run/preload/system_calls.c. */
static long inner_syscall(long number, void *a, void *b, void *c, void *d, void *e, void *f)
{
    /* An io_uring would delete and rename files unseen. Without one, libuv calls the C library. With a view, the filter
     * decides. */
    if (number == SYS_io_uring_setup && program.command != NULL && !program.has_view) {
        errno = ENOSYS;
        return -1;
    }
    if (number == SYS_execve) {
        return execute(raw_execve, a, (char **)b, (char **)c);
    }
    if (number == SYS_execveat) {
        return execute_at((int)(long)a, b, (char **)c, (char **)d, (int)(long)e);
    }
    return real_syscall()(number, a, b, c, d, e, f);
}
INTERPOSE_INNER(syscall)

/* ---- exec with an array ---- */

INTERPOSE(int, execve, (const char *path, char *const argv[], char *const envp[]))
{
    return execute(next_execve(), path, argv, envp);
}

INTERPOSE(int, execvpe, (const char *file, char *const argv[], char *const envp[]))
{
    return execute(next_execvpe(), file, argv, envp);
}

INTERPOSE(int, execv, (const char *path, char *const argv[]))
{
    return execute(next_execve(), path, argv, environ);
}

INTERPOSE(int, execvp, (const char *file, char *const argv[]))
{
    return execute(next_execvpe(), file, argv, environ);
}

INTERPOSE(int, execveat, (int dirfd, const char *path, char *const argv[], char *const envp[], int flags))
{
    return execute_at(dirfd, path, argv, envp, flags);
}

INTERPOSE(int, fexecve, (int fd, char *const argv[], char *const envp[]))
{
    struct child_environment child;

    if (child_environment_init(&child, NULL, envp)) {
        next_fexecve()(fd, argv, child.entries);
        child_environment_deinit(&child);
    }
    return -1;
}

/* ---- exec with a list ---- */

/* Turns the arguments of execl() and its relatives into an array, and calls `next` with it. */
static void execute_list(exec_fn next, const char *file, char *first, va_list rest, bool has_environment)
{
    char **argv, **envp = environ;
    va_list counted;
    size_t n = 0;

    va_copy(counted, rest);
    for (char *argument = first; argument != NULL; argument = va_arg(counted, char *)) {
        n++;
    }
    va_end(counted);

    /* The array is no larger than the list, which the caller has on the stack too. */
    argv = (char **)alloca((n + 1) * sizeof *argv);
    argv[0] = first;
    for (size_t i = 1; i <= n; i++) {
        argv[i] = va_arg(rest, char *);
    }
    if (has_environment) {
        envp = va_arg(rest, char **);
    }
    execute(next, file, argv, envp);
}

INTERPOSE(int, execl, (const char *file, char *first, ...))
{
    va_list rest;

    va_start(rest, first);
    execute_list(next_execve(), file, first, rest, false);
    va_end(rest);
    return -1;
}

INTERPOSE(int, execle, (const char *file, char *first, ...))
{
    va_list rest;

    va_start(rest, first);
    execute_list(next_execve(), file, first, rest, true);
    va_end(rest);
    return -1;
}

INTERPOSE(int, execlp, (const char *file, char *first, ...))
{
    va_list rest;

    va_start(rest, first);
    execute_list(next_execvpe(), file, first, rest, false);
    va_end(rest);
    return -1;
}

/* ---- posix_spawn ---- */

static int spawn(__typeof__(posix_spawn) *next, pid_t *pid, const char *file, const posix_spawn_file_actions_t *actions,
    const posix_spawnattr_t *attributes, char *const argv[], char *const envp[])
{
    struct child_environment child;
    int error;

    if (!child_environment_init(&child, file, envp)) {
        return errno;
    }
    error = next(pid, file, actions, attributes, argv, child.entries);
    child_environment_deinit(&child);
    return error;
}

INTERPOSE(int, posix_spawn,
    (pid_t * pid, const char *file, const posix_spawn_file_actions_t *actions, const posix_spawnattr_t *attributes,
        char *const argv[], char *const envp[]))
{
    return spawn(next_posix_spawn(), pid, file, actions, attributes, argv, envp);
}

INTERPOSE(int, posix_spawnp,
    (pid_t * pid, const char *file, const posix_spawn_file_actions_t *actions, const posix_spawnattr_t *attributes,
        char *const argv[], char *const envp[]))
{
    return spawn(next_posix_spawnp(), pid, file, actions, attributes, argv, envp);
}

/* ---- system and popen ---- */

static void put_word(FILE *script, const char *word)
{
    fputs(" '", script);
    for (; *word != '\0'; word++) {
        if (*word == '\'') {
            fputs("'\\''", script);
        } else {
            fputc(*word, script);
        }
    }
    fputc('\'', script);
}

/* Returns a shell script that exports the `added` variables, and then runs the command in a new shell. The caller frees
 * it. NULL: out of memory. */
static char *script_for(const char *command, char *const added[])
{
    char *text = NULL;
    size_t length;
    FILE *script = open_memstream(&text, &length);
    bool has_failed;

    if (script == NULL) {
        return NULL;
    }
    fputs("export", script);
    for (; *added != NULL; added++) {
        put_word(script, *added);
    }
    fputs("; exec /bin/sh -c --", script);
    put_word(script, command);

    /* This last word becomes $0, as under system(). */
    fputs(" sh", script);
    has_failed = ferror(script) != 0;
    if (fclose(script) != 0 || has_failed) {
        free(text);
        return NULL;
    }
    return text;
}

/* Returns the command for system() or popen(), wrapped if the environment lacks dust. These two calls use `environ`,
 * which other threads may be reading. So their shell sets the variables, and becomes a second shell that has the
 * library. The caller frees the result. NULL: out of memory. */
static char *command_with_dust(const char *command)
{
    struct child_environment child;
    char *result;

    if (!child_environment_init(&child, NULL, environ)) {
        return NULL;
    }
    result = child.added != NULL ? script_for(command, child.added) : strdup(command);
    child_environment_deinit(&child);
    return result;
}

INTERPOSE(int, system, (const char *command))
{
    char *complete;
    int status;

    if (command == NULL) {
        return next_system()(NULL);
    }
    complete = command_with_dust(command);
    if (complete == NULL) {
        return -1;
    }
    status = next_system()(complete);
    free(complete);
    return status;
}

INTERPOSE(FILE *, popen, (const char *command, const char *mode))
{
    char *complete = command_with_dust(command);
    FILE *stream;

    if (complete == NULL) {
        return NULL;
    }
    stream = next_popen()(complete, mode);
    free(complete);
    return stream;
}
