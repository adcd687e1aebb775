/* known_archives - where a member has been archived, so that its path can stand for the URL. One thread at a time.
 *
 * The file `archives` in the data directory has a line for each: the URL, a tab, and the full path of the key if there is one. It
 * is only a hint. An entry may be out of date, or name an archive that has refused the member, so readers check the archive itself.
 * If the file cannot be written, or two archivers start at once, an entry may be missing until the next start. */
#ifndef DUST_TOOLS_DUST_KNOWN_ARCHIVES_H
#define DUST_TOOLS_DUST_KNOWN_ARCHIVES_H

#include "raft/replication/archivers.h"
#include "tools/dust/archive/core/module.h"

#define KNOWN_ARCHIVES_MAX (ARCHIVE_TARGETS_MAX + 4)
#define KNOWN_ARCHIVES_SIZE ((size_t)KNOWN_ARCHIVES_MAX * (ARCHIVER_URL_MAX + PATH_MAX + 2))

struct known_archive {
    const char *url, *key_path; /* the second is "" without a key */
};

struct known_archives {
    struct known_archive at[KNOWN_ARCHIVES_MAX]; /* those of the latest continuous archiver are first */
    unsigned n;
    char text[KNOWN_ARCHIVES_SIZE + 1];
};

/* `first` is the member's first database. Without the file, there are none. */
int known_archives_read(const char *first, struct known_archives *out, struct err *e);

/* Adds the archiver's targets. `key_path` may be NULL. */
void known_archives_note(const struct archiver_options *archiver, const char *key_path, bool is_continuous);

#endif
