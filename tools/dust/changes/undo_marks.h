/* undo_marks - the comment with which an undo records in the log what it has reversed, so that nothing is reversed twice.
 *
 * After UNDO_MARK comes an index or FIRST..LAST, and then " table " and the hashes of their names, with commas between them, if it was only some
 * tables. Pure functions. */
#ifndef DUST_TOOLS_BACKUP_UNDO_MARKS_H
#define DUST_TOOLS_BACKUP_UNDO_MARKS_H

#include "tools/dust/archive/core/module.h"
#include "tools/dust/changes/diff/changeset.h"

#define UNDO_TABLES_MAX 16 /* fit into a mark */

/* An undo of several tables has one for each. */
struct undo_mark {
    uint64_t first, last;   /* the transactions that it reverses */
    uint64_t table;         /* 0: all tables */
    uint64_t index;         /* of the undo itself */
    bool is_whole, is_gone; /* later undos have reversed nothing of it, or all; for undo_marks_find */
};

/* The number for the name of a table, in any letter case, or 0 for NULL. */
uint64_t undo_mark_table(const char *name);

void undo_mark_write(uint64_t first, uint64_t last, const struct selection *tables, char out[UNDO_MARK_SIZE]);

/* Appends to an array of struct undo_mark. `sql` begins with UNDO_MARK. Returns false if memory runs out. */
bool undo_marks_read(const char *sql, uint64_t index, struct buffer *all);

/* Finds an undo after `wanted` that has reversed a part of it already, and is still in effect, or returns NULL. `all` are
 * the undos of that database, by ascending index. `plan` is what is about to be written. */
const struct undo_mark *undo_marks_find(
    struct undo_mark *all, size_t n, const struct undo_mark *wanted, const struct changeset *plan);

#endif
