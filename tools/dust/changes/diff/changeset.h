/* changeset - the difference between two versions of a database, as the writes that make one from the other.
 *
 * The rows wait in a temporary file, so memory holds one row at a time. A table whose definition differs is dropped and
 * created again, and all of its rows count as inserts. An undo has to keep later rows, so there only those that differ
 * count. Rows are paired by their declared key, so a new hidden rowid alone is no change, unless a virtual table may
 * refer to it.
 *
 * A full-text table with content of its own gets the rows through its virtual table, and one with external content is
 * rebuilt if full_text.h allows that. Other virtual tables get the rows of their shadow tables. */
#ifndef DUST_TOOLS_CHANGES_DIFF_CHANGESET_H
#define DUST_TOOLS_CHANGES_DIFF_CHANGESET_H

#include <stdio.h>

#include "tools/dust/archive/util/buffer.h"
#include "tools/dust/changes/diff/objects.h"
#include "tools/dust/changes/rows/change.h"
#include "tools/dust/common/selection.h"

/* As in the flag --table: a table, with its indexes and triggers. */
bool table_is_chosen(const struct selection *chosen, const struct db_object *o);
bool table_name_is_chosen(const struct selection *chosen, const char *name);

struct row_counts {
    uint64_t inserts, updates, deletes;
};

static inline void row_counts_add(struct row_counts *n, const struct row_change *change)
{
    n->inserts += change->before == NULL;
    n->deletes += change->after == NULL;
    n->updates += change->before != NULL && change->after != NULL;
}

struct changed_table {
    const struct db_object *stored; /* where the rows are, in `to`; in `from` if the table is dropped */
    const char *name;               /* where they are written: that table, or the full-text table that it is part of */
    struct db_table *definition;
    struct db_table *altered; /* in an undo: its definition in `from`, if that is another one; otherwise NULL */
    char **columns;           /* the names that the columns of `definition` have there */
    const char *rowid;        /* a name for the rowid, if that is hidden; otherwise NULL */
    bool is_dropped, is_created;
    struct row_counts rows;
    uint64_t start; /* of its rows in the file */
};

/* Set the first five fields, and leave the rest zero. */
struct changeset {
    const char *from_path, *to_path; /* the first may be NULL, for an empty database */
    const char *temp_dir;
    const struct selection *only_tables; /* NULL: all of them */
    bool is_undo;                        /* it is for a database that has been written to since `from` */

    sqlite3 *from_db, *to_db;
    struct db_objects from, to;
    struct changed_table *tables;
    size_t n_tables;                 /* only an undo has entries for dropped tables */
    const struct db_object *renamed; /* in `to`: a table that has another name in `from`, or NULL */

    /* The rest is for changeset.c. */
    bool *is_index_changed; /* for each object of `to` */
    bool *is_refilled;      /* likewise: its rows are those of a comparison with an empty database */
    FILE *file;
    struct buffer row;
};

/* It is to be freed in any case. */
int changeset_load(struct changeset *c, struct err *e);
void changeset_free(struct changeset *c);

/* The first is for an object of `from`, and the second for one of `to`. Both leave out SQLite's tables and shadow
 * tables. */
bool changeset_drops(const struct changeset *c, const struct db_object *o);
bool changeset_creates(const struct changeset *c, const struct db_object *o);

/* For an object of `to`: do the shadow tables of this virtual table differ? */
bool changeset_changes_index(const struct changeset *c, const struct db_object *o);

/* For an index of external content among `all`: does the set change what that table or view holds? */
bool changeset_changes_content(const struct changeset *c, const struct db_objects *all, const struct db_object *index);

/* Is it a table whose changed rows the set would have? */
bool changeset_writes(const struct changeset *c, const struct db_object *o);

/* The entry for the table that is written under this name, or NULL. */
const struct changed_table *changeset_table(const struct changeset *c, const char *name);

/* Does SQLite put rows into it when it is created, which have to be deleted before the inserts? */
bool table_is_prefilled(const struct changed_table *t);

/* A new FTS5 table has the row for its version already. Some shells refuse to write to its shadow tables. */
bool table_is_default_config(const struct changed_table *t);

/* Sets *out to a name for the table's hidden rowid, or to NULL if it has none. DUST_REFUSED: SQL cannot name it. */
int name_hidden_rowid(const struct db_table *d, const char **out, struct err *e);

/* Calls `take` for each change of the table, until it fails. `place` counts them from 0. The bytes of a text or
 * blob are in memory, in UTF-8. */
typedef int (*take_change_fn)(void *user, const struct row_change *change, uint64_t place, struct err *e);
int changeset_read(struct changeset *c, const struct changed_table *t, take_change_fn take, void *user, struct err *e);

#endif
