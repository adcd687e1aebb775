/* protection - remembers how well the cluster was protected, so that the doctor can warn when it has less.
 *
 * The memory is the table `protection` in the store of files, so it survives a recovery and a restore. Earlier releases ignore it.
 * A cluster without --data or --files has none. A row says how many of a kind are expected:
 *
 *   expected ──the cluster has more, or a flag asks for more──▶ more are expected
 *   expected ──a member is removed or demoted──▶ one fewer is expected
 *   expected ──the cluster has fewer for any other reason──▶ lacking ──they are back, or `dust doctor --accept`──▶ expected
 *
 * A recovered or restored cluster has a new id. That tells the members that it lacks from those that somebody has removed.
 *
 * Invariant: removing a member never excuses the loss of the last archive.
 *
 * Failure cases
 *   - A member joins again after losing its disk, and so is removed for a moment: only a removal that lasts is remembered.
 *   - A write fails: the next look repeats it.
 *
 * The functions take a connection to the store that has no transaction. */
#ifndef DUST_TOOLS_DOCTOR_PROTECTION_H
#define DUST_TOOLS_DOCTOR_PROTECTION_H

#include <sqlite3.h>
#include <stdbool.h>
#include <stdint.h>

#include "tools/dust/doctor/findings/finding_list.h"

/* For the holder, about once a second. *n_waits begins as 0. */
void protection_remember(sqlite3 *store, unsigned *n_waits);

/* For an archiver that stays, which may be a process without a start record. */
bool protection_expect_archive(sqlite3 *store);

/* Times of day, in seconds. */
struct history_span {
    int64_t expected_s; /* from when on it should be possible to restore */
    int64_t since_s;    /* … and is */
    int64_t keep_s;
};

/* Records that an archive of this member has lost history, or forgets that if it is back. */
bool protection_note_history(sqlite3 *store, const char *url, struct history_span span);

/* Expects no more than the cluster has now. */
bool protection_accept(sqlite3 *store);

/* `path` is the member's, as the user has given it. */
void protection_findings(const char *path, sqlite3 *store, struct findings *out);

#endif
