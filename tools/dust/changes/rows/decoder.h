/* decoder - finds the rows that differ between two versions of a database. README.md in the folder above explains how.
 *
 * The pages are not trusted: whatever they hold, a call ends, with DUST_CORRUPT at worst. One thread at a time. */
#ifndef DUST_TOOLS_CHANGES_ROWS_DECODER_H
#define DUST_TOOLS_CHANGES_ROWS_DECODER_H

#include "tools/dust/changes/rows/change.h"
#include "tools/dust/changes/rows/version.h"

/* Working memory, which serves any number of databases. */
struct decoder;

/* To be stored with the parents, which are good only for the same number. With 1, some of the user's tables had none,
 * and with 2 the storage of some virtual tables. */
#define PARENTS_VERSION 3u

/* What is kept about one database from one transaction to the next. It begins as zeros but for the first five fields. */
struct tracked_db {
    struct page_parents parents;
    bool shows_internal; /* report the rows of internal tables too */

    /* For a table that has both a rowid and a declared key. Unset, two rows are the same if both are equal. Set, the key
     * alone counts, unless it has a NULL: a new rowid is no change, and an update can have two rowids. Keys are compared
     * to the byte, whatever their collation. If the key has other columns than before, no row is the same. */
    bool pairs_by_declared_key;
    bool shows_renumbered; /* with that: report a new rowid alone too */

    /* If it is set, it gets the sink's `user` and one change for a virtual table's storage, and the sink none of those rows. */
    take_storage_fn take_storage;

    bool has_parents;         /* `parents` describes the latest version. A caller that stores them stores this too */
    struct db_schema *schema; /* of the latest version, or NULL */
};

/* Large transactions may need a temporary file in `temp_dir`, which must outlive the decoder. NULL: out of memory. */
struct decoder *decoder_new(const char *temp_dir);
void decoder_free(struct decoder *d);

/* Frees the schema. The database can still be used afterwards. */
void tracked_db_release(struct tracked_db *db);

/* Reads every table of the latest version, to set the parents. decoder_compare does this if it has to. */
int decoder_scan(struct decoder *d, struct tracked_db *db, const struct db_version *latest, struct err *e);

/* Reports what has changed from `before`, which is the latest version so far, to `after`, which then is. `written` may be
 * NULL, and then every page is compared. The work is otherwise in proportion to what was written.
 *
 * The order depends on nothing but the two versions. Changes of the schema come first: what was dropped, and then the
 * rest in the order of sqlite_schema. Rows follow, by the name of their table. Within a table the deletes come first,
 * and both they and the rest are in the order in which they are stored. A dropped table has a delete for every row. ALTER TABLE by
 * itself changes no row.
 *
 * After a failure, the next call has to scan. */
int decoder_compare(struct decoder *d, struct tracked_db *db, const struct db_version *before,
    const struct db_version *after, const struct written_blocks *written, const struct change_sink *sink,
    struct err *e);

#endif
