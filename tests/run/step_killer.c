/* Preloaded into `dust run`: kills it before its Nth change of the disk, counted from when the file `kill-at` has N. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void step(void)
{
    static atomic_int n_steps;
    char number[16] = "";

    if (strcmp(program_invocation_short_name, "dust") != 0) {
        return;
    }
    if (readlink("kill-at", number, sizeof number - 1) < 0) {
        n_steps = 0;
    } else if (++n_steps == strtol(number, NULL, 10)) {
        kill(getpid(), SIGKILL);
    }
}

/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments are lists */
#define STEP(name, parameters, arguments)                                                                              \
    int killing_##name parameters __asm__(#name);                                                                      \
    int killing_##name parameters                                                                                      \
    {                                                                                                                  \
        step();                                                                                                        \
        return ((int(*) parameters)dlsym(RTLD_NEXT, #name))arguments;                                                  \
    }
/* NOLINTEND(bugprone-macro-parentheses) */

/* clang-format off */
STEP(fsync, (int fd), (fd))
STEP(fdatasync, (int fd), (fd))
STEP(mkdir, (const char *path, unsigned mode), (path, mode))
STEP(unlink, (const char *path), (path))
STEP(rename, (const char *from, const char *to), (from, to))
