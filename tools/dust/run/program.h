/* program - finds the program of `dust run`, and chooses how dust reaches its SQLite.
 *
 * Every program gets a seccomp filter and a preloaded library (LD_PRELOAD, ld.so(8)). The library puts the extension into the
 * system's SQLite (tools/dust/run/preload/system_sqlite.h), and the filter gives any other SQLite a view (tools/dust/run/view/view.h).
 *
 * Failure cases
 *   - The machine has no filter, or --trap is none: the library works alone, and only the system's SQLite can write
 *     (unseen_writes.h). A program that cannot load the library is then refused.
 *   - The program has more rights than who starts it, so the dynamic linker ignores LD_PRELOAD: it is refused. */
#ifndef DUST_TOOLS_RUN_PROGRAM_H
#define DUST_TOOLS_RUN_PROGRAM_H

#include <limits.h>
#include <stdint.h>

#include "tools/dust/run/view/filter.h"

#define PID_BITS 22 /* every pid on Linux fits into so many */
#define EXIT_NOT_EXECUTABLE 126
#define EXIT_NOT_FOUND 127
#define STOP_TIMEOUT_MS 10000U /* the default of --stop-timeout */

/* `dust setup` puts a unit's ExecStartPre before the program, as in `--first ./migrate --first-try ./warm-up --then ./serve`. A failure
 * of the first kind ends the run. */
#define STEP_FIRST "--first"
#define STEP_FIRST_TRY "--first-try"
#define STEP_THEN "--then"

struct program {
    char path[PATH_MAX];
    char **words;                         /* all after `--` */
    char **args;                          /* those of the program itself */
    const struct filter *filter;          /* NULL: it has no view */
    const char *library, *library_folder; /* for LD_PRELOAD, and for LD_LIBRARY_PATH or NULL */
    const char *locked_path;              /* the member that has the named lock; NULL: none */
    bool is_supervised;                   /* with --lock, --health or --restart: it ends with its first process */
    bool restarts;
    uint64_t stop_timeout_ms; /* between SIGTERM and SIGKILL */
    bool has_extension;       /* the system's SQLite gets the extension, and not the view */
    bool has_files;           /* its member has --files, so flushes have to wait */
    int64_t stuck_byte;       /* see vfs/file/stuck_sign.h */
};

/* What the flags ask for. */
enum program_way {
    WAY_BOTH,
    WAY_VIEW,
    WAY_LIBRARY,
};

/* Returns an exit code. */
int program_find(struct program *program, char **args, enum program_way way, enum filter_scope scope);

/* Replaces this process with it. Returns an exit code if that fails. */
int program_execute(const struct program *program);

#endif
