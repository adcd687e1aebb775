/* view_table - the databases that one run of a program has opened, each with its view.
 *
 * A view costs a thread, some twenty descriptors and a copy of the database, and keeps its database awake. So when one is added, those that are
 * unused are closed, if there are more than a few. One is unused if no call has it and the program has closed the file. It
 * then holds nothing that the member lacks.
 *
 * A view that cannot follow its database is retired when that is opened again (stuck.c). It stays for its old connections, which
 * fail, and a new view takes its path.
 *
 * Invariants
 *   - Of the views at one path, at most one is not retired.
 *   - An old connection shares nothing with a new one. No two connections share locks or the WAL index (lockers.h). But
 *     SQLite finds its journal by name: see view_table_for_part.
 *
 * Any thread. What a function returns has to be given back with view_table_put. */
#ifndef DUST_TOOLS_VIEW_VIEW_TABLE_H
#define DUST_TOOLS_VIEW_VIEW_TABLE_H

#include <pthread.h>
#include <stdatomic.h>
#include <sys/stat.h>

#include "tools/dust/run/database_file/rules.h"
#include "tools/dust/run/view/filter.h"
#include "tools/dust/run/view/view.h"

struct view_entry {
    struct view_entry *next;
    struct view *view;
    struct stat files[VIEW_FILES];
    ino_t real_inode;  /* another one means that the database was dropped or fetched again */
    atomic_uint users; /* calls that have it. It grows only under the list's `finding` */
    atomic_bool is_retired;
    char path[];
};

/* What the views need from the command. */
struct view_settings {
    const struct filter *filter;
    struct file_rules rules;
    bool (*open_member)(const char *path, bool may_create); /* it prints why it fails */
    bool (*awaits_data)(const char *path);                  /* if not, the member's file has its real name now */
    pid_t (*host_of)(const char *path);                     /* the process that hosts its member, or 0 */
    bool (*has_stored_all)(void);    /* has this process the lock, and no change of its files to store? */
    void (*stop_program)(void *ctx); /* see fail_closed.h */
    void *ctx;
};

struct view_table {
    struct view_settings settings;
    struct view_entry *first; /* under `finding` */
    pthread_mutex_t adding, warning, finding;
    atomic_bool has_failed; /* see fail_closed.h */
    atomic_bool has_had_too_many;
    atomic_bool is_closing;
    atomic_uint n_filling;        /* threads that finish a reader's snapshot, until is_closing (readers.h) */
    atomic_uint n_flushing;       /* threads that wait for the files of --files (flushes.h) */
    _Atomic pid_t known_by_flags; /* the last process whose SQLite has shown no names (sqlite_opens.h) */
    struct named *named;          /* under `warning`: the files that a warning was printed for */
};

void view_table_init(struct view_table *list, struct view_settings settings);

/* No other call may be under way. */
void view_table_free(struct view_table *list);

/* NULL is fine. */
void view_table_put(struct view_entry *s);

/* Never a retired one. */
struct view_entry *view_table_at(struct view_table *list, const char *path);

/* The one that the caller means with an open or a deletion of this file beside the database. It may be a retired one. */
struct view_entry *view_table_for_part(
    struct view_table *list, const struct caller *c, const char *path, enum view_file file, bool is_deletion);

/* The cause of any that is stuck. It never waits for a view. */
enum stuck_cause view_table_stuck_cause(struct view_table *list);

/* Those that pass a test, which takes no mutex. Returns how many it has put into `out`. */
size_t view_table_select(
    struct view_table *list, bool (*test)(const struct view *v), struct view_entry **out, size_t most);

/* Does one have this file name, in any directory? */
bool view_table_has_name(struct view_table *list, const char *name);

/* Retires the view at this path if it is of no use to a new connection, and closes the retired ones that are unused. */
void view_table_forget_if_gone(struct view_table *list, const char *path);

/* Closes the unused views at or below this path, whose databases are about to go or to get another content. */
void view_table_forget(struct view_table *list, const char *path);

/* The one whose private file this is, or NULL. */
struct view_entry *view_table_with(struct view_table *list, const struct stat *st, enum view_file *file);

/* Starts the member if need be. NULL: that failed, and the reason is printed. */
struct view_entry *view_table_add(struct view_table *list, const char *path, bool may_create);

/* Answers the program's open of one of its files. */
int64_t view_table_give_descriptor(
    struct view_table *list, struct view_entry *s, const struct caller *c, enum view_file file, int flags);

/* Is this the first time that it is asked for this path? */
bool view_table_is_new_warning(struct view_table *list, const char *path);

#endif
