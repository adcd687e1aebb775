/* The program's side of keeper.h. Part of libdust-run. */
#include <dlfcn.h>
#include <errno.h>
#include <signal.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/shm.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/run/keeper.h"

#define EXPORT __attribute__((visibility("default")))

static struct keeper_shared *shared;
static int segment;
static void (*next_exit)(int status);

/* A child that is in the middle of exec() has no attachment, so the children are looked at too. */
static bool leaves_processes_behind(void)
{
    struct shmid_ds info;
    siginfo_t child = {0};

    if (getpid() == 1) {
        return false; /* the kernel is about to kill them all */
    }
    return (shmctl(segment, IPC_STAT, &info) == 0 && info.shm_nattch > 2) ||
           (waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) == 0 && child.si_pid == 0);
}

/* Safe in a signal handler. */
static int stop_keeper(int status)
{
    bool is_last = shared != NULL && shared->program == getpid() && !leaves_processes_behind();

    return is_last ? keeper_shared_stop(shared, status) : status;
}

struct keeper_shared *keeper_client_shared(void)
{
    return shared;
}

/* glibc lets a handler call exit() again: it runs the remaining handlers, flushes the streams, and uses the last status. */
static void at_exit(int status, void *unused)
{
    int final_status = stop_keeper(status);

    (void)unused;
    if (final_status != status) {
        exit(final_status);
    }
}

/* Shells end with _exit(), which runs no exit handlers. */
EXPORT void keeper_client_exit(int status) __asm__("_exit");

void keeper_client_exit(int status)
{
    status = stop_keeper(status);
    if (next_exit != NULL) {
        next_exit(status);
    }
    _Exit(status);
}

__attribute__((constructor)) static void attach(void)
{
    const char *id = getenv(KEEPER_VARIABLE);
    struct keeper_shared *found;
    struct shmid_ds info;
    int saved = errno;

    next_exit = (void (*)(int))dlsym(RTLD_NEXT, "_exit");
    segment = id != NULL ? (int)strtol(id, NULL, 10) : -1;
    if (segment >= 0 && shmctl(segment, IPC_STAT, &info) == 0 && info.shm_segsz == sizeof *found) {
        found = shmat(segment, NULL, 0);
        if ((intptr_t)found != -1 && found->magic == KEEPER_MAGIC) {
            shared = found;
            /* A handler that is registered this early runs after all destructors, and so after libdust has stopped. */
            on_exit(at_exit, NULL);
        } else if ((intptr_t)found != -1) {
            shmdt(found);
        }
    }
    errno = saved;
}
