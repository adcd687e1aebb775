/* unseen_commits - notices from the holder's events that some SQLite commits to a file which is replicated only as a file. It needs to
 * know nothing of that SQLite, which may be static, old, encrypting, or have its own file layer.
 *
 * A backup that is copied with its journal must not count. A copier finishes one file before it begins the next, and takes no lock:
 *
 *   no journal ──NAME-journal or NAME-wal is written──▶ open ──it is closed or deleted──▶ no journal
 *   open ──NAME is written, or has SQLite's lock, or the WAL is written again after a rest──▶ noted (vfs/paths/refusals.h)
 *
 * With journal_mode=MEMORY or OFF there is no journal. Then a file is noted when the change counter in its header has had three
 * values without a close in between. A copier writes one value, and a late look may show the next copier's.
 *
 * Failure cases
 *   - Two journals are written in turn: only the later one is followed, and a later commit shows the other.
 *   - Without a journal, nothing is noticed if the file is encrypted, locked for good, or closed after each commit. */
#ifndef DUST_TOOLS_FILE_REPLICATION_UNSEEN_COMMITS_H
#define DUST_TOOLS_FILE_REPLICATION_UNSEEN_COMMITS_H

#include "tools/dust/run/files/context.h"

#define UNSEEN_HEADERS 61U

/* It begins as zeros. */
struct unseen_commits {
    char key[KEY_SIZE];  /* of the file whose journal is open; empty if there is none */
    uint64_t written_ms; /* when that journal was last written */
    struct written_header {
        uint64_t key_hash; /* which also chooses the place */
        uint32_t counter;
        unsigned n_values;
    } headers[UNSEEN_HEADERS];
};

/* For an inotify event of a path that is neither excluded nor a database's. */
void unseen_commits_take_event(struct sync *s, struct unseen_commits *u, const char *key, uint32_t mask);

#endif
