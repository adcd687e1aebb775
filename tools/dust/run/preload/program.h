/* program - what the libraries in a program know of `dust run`, and which of the program's calls they look at. It is read from the
 * environment at the start, because servers such as PHP-FPM empty that later. Any thread. */
#ifndef DUST_TOOLS_PRELOAD_PROGRAM_H
#define DUST_TOOLS_PRELOAD_PROGRAM_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

#include "tools/dust/run/database_file/pending.h"
#include "vfs/util/path.h"

struct program_facts {
    const char *command;  /* NULL: no call is looked at, as in dust's own processes */
    const char *patterns; /* may be NULL */
    const char *member;   /* its first database; may be NULL */
    const char *covered;  /* the directories of --files, for the program that has the lock; may be NULL */
    char **environment;   /* for the helper */
    uint64_t token;
    pid_t run;                /* see rules.h */
    bool has_view;            /* then the view sees the calls that change a file */
    bool has_files;           /* the member has --files, so flushes may have to wait */
    bool has_glibc;           /* the static command's library also runs with musl */
    _Atomic bool has_dust;    /* libdust is loaded */
    bool changes_permissions; /* it is `chmod` or the like, which has to find dust's own files too */
    _Atomic bool has_sqlite;  /* a SQLite seems to have opened a database */
    dev_t device;             /* of the member's directory */
    ino_t folder;

    /* Where libdust-data has loaded libdust, and the SQLite in which it has registered that; or NULL. */
    void *_Atomic extension, *_Atomic sqlite_with_dust;
};

extern struct program_facts program;

/* Did this process start with all variables that REQUIRED_VARIABLE names? */
bool program_has_required_variables(void);

/* A cheap test: may this be the path of a database, or of its journal? */
bool program_knows_name(const char *path);

/* The same, but without patterns or with --data it looks for a data directory. */
bool program_knows_file(int dirfd, const char *path);

/* Another, for a name that is not known: may it be a member's all the same, or one of dust's own? */
bool program_may_be_dusts(int dirfd, const char *path);

/* A symbolic link can have any name. */
bool program_is_link(int dirfd, const char *path);

/* The member's directory: a cheap test of a path, the exact one, and whether the program has removed it. */
bool program_may_be_folder(const char *path);
bool program_is_members_folder(const struct stat *st);
bool program_is_folder_deleted(void);

/* Begins to look at a call that returns to `caller`. False if it comes from dust or from SQLite, or while another is looked at. */
bool program_enter(void *caller);

/* Does a call that returns to `caller` come from dust itself? SQLite's calls do not. */
bool program_is_dust(void *caller);

/* Does it come from `extension` or from `sqlite_with_dust`? */
bool program_is_extension(void *caller);

/* Is this thread looking at a call? */
bool program_is_inside(void);

/* Ends that, and returns `result`. It sets errno to `error`. */
int program_leave(int result, int error);

/* Makes the path absolute, and resolves the links in its directories. With `follows`, also one at its end. */
bool program_resolve(int dirfd, const char *path, bool follows, char out[PATH_SIZE]);

/* The path that a descriptor was opened by. */
bool program_path_of(int fd, char out[PATH_SIZE]);

/* Before a database is used: what was written to this path, which may be NULL, or over any database goes to the cluster. The
 * event is PENDING_USE or PENDING_POLL. Returns 0 or an errno value. */
int program_settle(enum pending_event event, const char *path);

/* Is any file being written, or waiting to be settled (pending.h)? */
bool program_has_pending(void);

/* Before and after an open through SQLite. `name` is a path or a URI, and may be NULL. The second returns false if the open
 * is to fail after all. */
int program_before_sqlite_open(const char *name, void *caller);
bool program_after_sqlite_open(const char *name, void *caller);

#endif
