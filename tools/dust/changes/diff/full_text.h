/* full_text - what keeps a search right when rows are written while their triggers are off.
 *
 *   - A rebuild indexes every row as it is stored. So an index of external content that leaves rows out, or has other
 *     text, is never rebuilt. It counts as one without content.
 *   - A virtual table that is not rebuilt may refer to rows by their hidden rowids, which then have to be exact.
 *   - A table and the full-text table that indexes it are written together. */
#ifndef DUST_TOOLS_CHANGES_DIFF_FULL_TEXT_H
#define DUST_TOOLS_CHANGES_DIFF_FULL_TEXT_H

#include "tools/dust/changes/diff/changeset.h"

/* A format for how many rows an index leaves out. It takes the content and the index, and needs no tokenizer. */
#define UNINDEXED_SQL "(SELECT count(*) FROM main.\"%w\") - (SELECT count(*) FROM main.\"%w_docsize\")"

/* These are for an index of external content. The number is -1 if the index does not list its rows. `mark` is a
 * comment that begins the check, as it does every write of an undo. */
int64_t index_count_unindexed(sqlite3 *db, const struct db_object *index);
bool index_is_whole(sqlite3 *db, const struct db_objects *all, const struct db_object *index, const char *mark);

/* Applies the rules above to the objects of `to`, once `has_changed` is set. DUST_REFUSED: --table breaks the last. */
int full_text_plan(struct changeset *c, struct err *e);

#endif
