/* keeper - keeps the members of a program under `dust run` running for as long as the program runs.
 *
 * `dust run` replaces itself with the program, which so keeps its pid, signals, terminal and exit status. Before that
 * it starts the keeper, a process in a session of its own that is not a child of the program. The keeper starts one
 * holder process for each member (tools/dust/holder.h). Keeper and program share a System V shared memory segment.
 * libdust-run attaches it in each process of the program (keeper_client.c); fork() inherits it, and closing descriptors
 * does not lose it. The number of attachments thus tells the keeper whether a daemon has outlived the first process.
 *
 *   RUNNING    Holders are started after a short delay, so that a short command runs without any. With an
 *              archive, a new member or an import, the program starts only when the holder has reported through a pipe. So it
 *              finds its database, and the holder can upload the last transactions while the program exits.
 *   STOPPING   Set by the first process when it exits and leaves no other behind. It then waits for STOPPED, so that
 *              the database is complete and no member runs when its parent sees it exit.
 *   STOPPED    Set by the keeper when its holders have exited.
 *
 * Failures:
 *   The program is killed        The keeper sees that no process is left, and stops the holders a moment later.
 *   Every process gets SIGTERM   The holders stop. With an archive, keeper and holder first wait for the program.
 *   Another host process exits   With an archive, the program lets the holder take over.
 *   A holder dies                The keeper starts another. Meanwhile a process of the program may take over.
 *   The keeper is killed         Its holders stop. Members then run from the program's first use, as without a keeper.
 *   The keeper cannot start      The same, with a warning. With an archive, the program is not started.
 *   The cluster does not answer  Without an archive, the program starts after KEEPER_ADMISSION_MS all the same, because
 *                                the network or the other members may wait for it. Its first open waits for the join.
 *   The restore fails or dies    The program is not started.
 *   The last upload fails        A first process that is exiting with 0, and waits for STOPPED, exits with EXIT_INCOMPLETE.
 *   A holder does not stop       The program waits for KEEPER_STOP_MS at most. */
#ifndef DUST_TOOLS_KEEPER_H
#define DUST_TOOLS_KEEPER_H

#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#define KEEPER_VARIABLE "LIBDUST_RUN_KEEPER" /* the id of the segment */
#define KEEPER_MAGIC UINT64_C(0x317065656b747364)
#define KEEPER_STOP_MS 9500 /* more than the last upload, and less than a container's usual 10 s */
#define KEEPER_ADMISSION_MS 15000
#define KEEPER_NAMED_MAX 16
#define KEEPER_NAME_SIZE 512

enum keeper_state { KEEPER_RUNNING, KEEPER_STOPPING, KEEPER_STOPPED };

struct keeper_shared {
    uint64_t magic;
    pid_t program;
    _Atomic pid_t keeper;
    _Atomic uint32_t state;                   /* enum keeper_state; the keeper waits on it as a futex */
    _Atomic uint64_t named[KEEPER_NAMED_MAX]; /* hashes of the paths that watch.c has named on stderr */
    struct {
        char path[KEEPER_NAME_SIZE];
        atomic_bool is_waiting;
    } to_name[KEEPER_NAMED_MAX]; /* the keeper names these, for processes that have no stderr, as PHP-FPM's workers */
    atomic_bool is_upload_due;   /* there is an archive, and its holder has not ended well yet */
};

/* Asks the keeper to stop, and waits for that. Returns the status to exit with instead of `status`. Safe in a signal handler. */
int keeper_shared_stop(struct keeper_shared *shared, int status);

/* In a process of the program: the segment, or NULL. */
struct keeper_shared *keeper_client_shared(void);

#define HOLDER_SILENCE SIGURG /* makes a holder close its stderr; ignored until the holder is ready for it */

/* Called in a new child of the keeper; does not return. Unless `report_fd` is -1, it gets one byte: the exit code for
 * `dust run`, or 0 if the program may start. `program`, unless 0, gets SIGTERM if --restore-if-empty then forbids the
 * member to run. */
typedef void (*holder_fn)(const char *path, bool may_create, pid_t keeper, pid_t program, int report_fd);

struct keeper_options {
    holder_fn holder;
    bool serves; /* one holder runs an archiver or an HTTP server. What is said of an archive above holds for both */
    bool archives;
    bool restores;       /* with --restore-if-empty */
    const char *awaited; /* the path of a member that is new or has files to import, or NULL */
};

/* Start the keeper for the databases in DUST_DB, if that is set. The calling process must have one thread. Returns an
 * exit code. */
int keeper_start(struct keeper_options options);

/* For a `dust run` that stays, and so counts as the program. The pid is 0 if there is no keeper. */
pid_t keeper_pid(void);
int keeper_stop(int status); /* as keeper_shared_stop */

#endif
