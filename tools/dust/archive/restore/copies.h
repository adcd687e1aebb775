/* copies - for `dust history --table` and `--file`: a copy of each database, which follows the log one transaction at a time. */
#ifndef DUST_TOOLS_ARCHIVE_COPIES_H
#define DUST_TOOLS_ARCHIVE_COPIES_H

#include "tools/dust/archive/core/catalog.h"
#include "tools/dust/archive/core/ledger.h"
#include "tools/dust/archive/core/module.h"

/* Set the first two fields, and leave the rest zero. */
struct copies {
    const struct history_request *request;
    const struct archive *archive;

    struct ledger all; /* an account's head is that of its copy */
    bool has_restored;
    struct buffer chunk;
};

/* Deletes the copies, as is needed where the log is interrupted. It can be used again afterwards. */
void copies_clear(struct copies *c);

/* For a database that has been dropped. */
void copies_drop(struct copies *c, uint64_t database);

/* Keeps a chunk of a transaction that may commit, unless it is the last one. */
int copies_keep(struct copies *c, const struct step *step, struct err *e);

/* For the last chunk, after the others have been kept. The index before it must be one that can be restored. Unless `pair` is
 * NULL, it describes a store before and after the transaction, and the counter's `look` gets both, with their file. */
int copies_commit(
    struct copies *c, const struct step *last, struct store_version pair[2], struct table_change *out, struct err *e);

#endif
