/* path_kind - decides what a path is: a database, one of its journals, dust's own, or an ordinary file. It is the same for --db and
 * --data, in the command and in the libraries that a program gets.
 *
 * A suffix only says what a file could be. It takes evidence on disk to make it dust's: the database that it belongs to, or a record
 * that dust has made it. Only the three hidden names of sync_names.h need none.
 *
 * No function takes a lock, allocates, or opens a database. Any thread. */
#ifndef DUST_VFS_UTIL_PATH_KIND_H
#define DUST_VFS_UTIL_PATH_KIND_H

#include <stdbool.h>
#include <stddef.h>

/* What a file is renamed to when its database is dropped: this, and the database's id. */
#define DROPPED_SUFFIX "-dropped-"

/* The directory FIRST + this exists while databases that were restored with the first one wait to be added. */
#define RESTORED_SUFFIX "-databases-restoring"

enum suffix {
    SUFFIX_NONE,
    SUFFIX_JOURNAL,     /* SQLite's: a journal, a WAL, its index, or a super-journal */
    SUFFIX_STATE,       /* a state directory */
    SUFFIX_OLD_STATE,   /* one that was set aside */
    SUFFIX_SAVED_FILES, /* the store of files beside a backup */
    SUFFIX_DROPPED,
    SUFFIX_REPLACED,
    SUFFIX_RESTORING,
};

/* Looks only at the first `length` bytes of the text. *stem, unless it is NULL, gets the length without the suffix. */
enum suffix path_suffix(const char *path, size_t length, size_t *stem);

/* Has the path in the first `length` bytes a state directory? A directory that only has such a name does not count. */
bool path_has_state(const char *path, size_t length);

/* Is it a state directory, or below one? */
bool path_is_in_state(const char *path);

enum path_kind { KIND_FILE, KIND_DATABASE, KIND_JOURNAL, KIND_DUSTS };

struct path_rules {
    const char *member; /* with --data, the member's first database; otherwise NULL */
    size_t skipped;     /* so many bytes at the start are a directory of the user's */

    /* Is this path, which has no state directory, meant to be a database? With `may_be_missing`, the question is on behalf of one of
     * dust's files, which can be there without it. May be NULL. */
    bool (*is_expected)(void *ctx, const char *path, bool may_be_missing);
    void *ctx;
};

/* `path` is absolute, and need not exist. What is below one of dust's directories is dust's. It may change errno. */
enum path_kind path_kind_of(const char *path, const struct path_rules *rules);

/* The records of the copies of dropped and replaced databases, in the state directory of `member`. They are by file name, so a copy may move.
 * Releases before 0.7.0 made none. So until the records are declared complete, any SQLite file with such a name counts. */
void path_record_copy(const char *member, const char *path);
void path_records_complete(const char *member);
bool path_records_are_complete(const char *member);

#endif
