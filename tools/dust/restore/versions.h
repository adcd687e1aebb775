/* versions - for `dust diff`, `undo` and `history --table`: finds transactions in an archive, and restores versions.
 *
 * They go into a private directory below the temporary one, which is removed at the end, also if a signal or a closed
 * pipe ends the command. One at a time in a process. The functions return exit codes. */
#ifndef DUST_TOOLS_BACKUP_VERSIONS_H
#define DUST_TOOLS_BACKUP_VERSIONS_H

#include "tools/dust/cli/archive_settings.h"
#include "tools/dust/restore/restored.h"

struct versions {
    const struct archive_module *module;
    struct archive_settings *settings;
    struct restore_request request; /* from the flags; the caller may change it before versions_find */
    struct found_transaction found;

    const char *dir;
    const char *before, *after; /* the files; NULL where the database did not exist */
    char paths[2][RESTORED_PATH_SIZE];
};

/* Reads the flags. versions_end has to follow in any case. */
int versions_begin(const struct request *r, const char *url, struct versions *v);
void versions_end(void);

/* Calls `run` for each database of a range, until it fails, with only that one in the settings. If there is no range or not
 * more than one database, it calls it once. */
int versions_for_each_database(struct archive_settings *s, int (*run)(void *ctx), void *ctx);

/* Sets v->dir. versions_restore does this itself. */
int versions_make_directory(struct versions *v);

/* `is_exact` is as for `find` in tools/dust/archive/core/module.h. */
int versions_find(struct versions *v, bool is_exact);

/* Restores the database of that transaction, at the first point and at the index `last`. */
int versions_restore(struct versions *v, enum wanted first, uint64_t first_value, uint64_t last);

/* Does one of the two restored versions have each table of --table? It returns one of dust's codes. */
int versions_check_tables(const struct versions *v, struct err *e);

/* Prints the index, time, member and SQL of the transaction, after `prefix`. */
void versions_print_transaction(const struct versions *v, const char *prefix);

#endif
