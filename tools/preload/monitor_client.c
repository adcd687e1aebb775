/* The program's side of monitor.h. Part of libdust-run. */
#include "tools/preload/monitor_client.h"

#include <dlfcn.h>
#include <errno.h>
#include <linux/futex.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/shm.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/preload/program.h"
#include "vfs/util/clock.h"

#define POLL_MS 2
#define EXPORT __attribute__((visibility("default")))

static struct monitor_shared *shared;
static int segment;
static void (*next_exit)(int status);

/* Returns whether other processes of the program will outlive this one. */
static bool leaves_processes_behind(void)
{
    struct shmid_ds info;
    siginfo_t child = {0};

    if (getpid() == 1) {
        return false; /* the kernel is about to kill them all */
    }

    /* This process and the monitor have two attachments. A child in the middle of exec() has none, so the children are
     * looked at too. */
    return (shmctl(segment, IPC_STAT, &info) == 0 && info.shm_nattch > 2) ||
           (waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) == 0 && child.si_pid == 0);
}

/* Asks the monitor to stop, and waits for that. Returns the status to exit with instead of `status`. */
static int await_monitor(int status)
{
    uint64_t until_ms = clock_ms() + MONITOR_STOP_MS;
    uint32_t running = MONITOR_RUNNING;

    if (!atomic_compare_exchange_strong(&shared->state, &running, MONITOR_STOPPING)) {
        return status;
    }
    syscall(SYS_futex, &shared->state, FUTEX_WAKE, 1, NULL, NULL, 0);
    while (clock_ms() < until_ms && atomic_load(&shared->state) != MONITOR_STOPPED) {
        pid_t monitor = atomic_load(&shared->monitor);

        /* Do not wait for a monitor that has died. It is a child of this process if that is process 1. */
        if (waitpid(monitor, NULL, WNOHANG) > 0 || (kill(monitor, 0) != 0 && errno == ESRCH)) {
            break;
        }
        poll(NULL, 0, POLL_MS);
    }
    return (status & 0xff) == EXIT_OK && atomic_load(&shared->is_upload_due) ? EXIT_INCOMPLETE : status;
}

/* Stops the monitor if the program's first process exits as its last one. Returns the status to exit with. Safe in a
 * signal handler. */
static int stop_monitor(int status)
{
    bool is_last = shared != NULL && shared->program == getpid() && !leaves_processes_behind();

    if (is_last) {
        program_settle_at_exit();
    }
    return is_last ? await_monitor(status) : status;
}

struct monitor_shared *monitor_client_shared(void)
{
    return shared;
}

/* glibc lets a handler call exit() again: it runs the remaining handlers, flushes the streams, and uses the last status. */
static void at_exit(int status, void *unused)
{
    int final_status = stop_monitor(status);

    (void)unused;
    if (final_status != status) {
        exit(final_status);
    }
}

/* Shells end with _exit(), which runs no exit handlers. */
EXPORT void monitor_client_exit(int status) __asm__("_exit");

void monitor_client_exit(int status)
{
    status = stop_monitor(status);
    if (next_exit != NULL) {
        next_exit(status);
    }
    _Exit(status);
}

/* Attaches the monitor's shared memory, by which the monitor counts this process as a part of the program. */
__attribute__((constructor)) static void attach(void)
{
    const char *id = getenv(MONITOR_VARIABLE);
    struct monitor_shared *found;
    struct shmid_ds info;
    int saved = errno;

    next_exit = (void (*)(int))dlsym(RTLD_NEXT, "_exit");
    segment = id != NULL ? (int)strtol(id, NULL, 10) : -1;

    /* The id may be stale and name another program's segment, so check its size and its magic number. */
    if (segment >= 0 && shmctl(segment, IPC_STAT, &info) == 0 && info.shm_segsz == sizeof *found) {
        found = shmat(segment, NULL, 0);
        if ((intptr_t)found != -1 && found->magic == MONITOR_MAGIC) {
            shared = found;
            /* A handler that is registered this early runs after all destructors, and so after libdust has stopped. */
            on_exit(at_exit, NULL);
        } else if ((intptr_t)found != -1) {
            shmdt(found);
        }
    }
    errno = saved;
}
