/* skipped - the paths that this machine cannot replicate, each with its reason.
 *
 * A failure that concerns one path is caught where the work on that path began, and the work goes on with the next. The paths are in
 * a temporary table of the manifest. The first hundred are copied to the store, for the doctor and for the next holder.
 *
 * Invariants
 *   - The stored entries of a path that cannot be read stay as they are.
 *   - So does a stored entry that could not be written here, until the program changes that path.
 *
 * Failure case: the process ends. The next one compares every entry, and so finds the same paths again. */
#ifndef DUST_TOOLS_FILE_REPLICATION_SKIPPED_H
#define DUST_TOOLS_FILE_REPLICATION_SKIPPED_H

#include "tools/dust/common/sync_status.h"
#include "tools/dust/run/files/context.h"

#define SKIPPED_TABLE                                                                                                  \
    "CREATE TEMP TABLE skipped(path BLOB PRIMARY KEY, kind, reason, fingerprint) WITHOUT ROWID;"                       \
    "CREATE INDEX temp.skipped_by_kind ON skipped(kind);"
#define SKIPPED_STORE_TABLE                                                                                            \
    "CREATE TABLE IF NOT EXISTS skipped(member, token, path BLOB, kind, seq, reason, PRIMARY KEY(member, token, "      \
    "path));"

/* If the failure concerns one path, this notes it for `key`, clears it, and returns true. */
bool skipped_catch(struct sync *s, const char *key, enum skip_kind kind);

/* The same for a stored entry that cannot be written. `fingerprint` is that of what is in its place. */
bool skipped_catch_unwritten(struct sync *s, const char *key, int64_t fingerprint);

/* For a path that is only to be named. Few are kept. */
void skipped_note(struct sync *s, const char *key, enum skip_kind kind, const char *text);

/* The path is about to be written out again. */
void skipped_forget(struct sync *s, const char *key);

/* Forgets the unreadable paths at this key and below it, which are about to be read again. Returns whether there were any. */
bool skipped_forget_unreadable(struct sync *s, const char *key);

/* Is this path unreadable, or a directory above it? */
bool skipped_is_unreadable(struct sync *s, const char *key);

/* Is the stored entry unwritten, and the same file still in its place? Otherwise the path is no longer unwritten. */
bool skipped_is_frozen(struct sync *s, const char *key, int64_t fingerprint);

int64_t skipped_count(struct sync *s, enum skip_kind kind);

/* Visits the paths of this kind below the directory with the key `top`. `visit` may change them. */
void skipped_visit(struct sync *s, const char *top, enum skip_kind kind,
    void (*visit)(struct sync *s, const char *key, void *ctx), void *ctx);

/* `token` is the holder's, or 0. The second function needs a transaction, and logs the paths that are new. */
bool skipped_has_news(struct sync *s, int64_t token);
void skipped_publish(struct sync *s, int64_t token);

#endif
