/* journals - which names of journals are those of files that dust has open.
 *
 * A connection keeps its file after the member is no more one here: it was left, or it is the parent's, in a forked child.
 * By the path alone its journal would be an ordinary one from then on, and the real journal of that path is somebody
 * else's: a plain connection's, or that of the parent's checkpoint. SQLite passes the very name that it keeps beside the
 * file's own (sqlite3_filename_journal()), so the pointer tells whose it is. Any thread. */
#ifndef DUST_VFS_JOURNALS_H
#define DUST_VFS_JOURNALS_H

#include <sqlite3.h>
#include <stdbool.h>

struct journal_name {
    const char *name;
    struct journal_name *next;
};

/* Can this SQLite be asked for the name of a journal? (3.31, 2020) If not, nothing is added. */
bool journals_known(const struct sqlite3_api_routines *api);

/* `file_name` is what SQLite has passed to open the file. *j has to stay in its place until it is removed. */
void journals_add(struct journal_name *j, const struct sqlite3_api_routines *api, const char *file_name);
void journals_remove(struct journal_name *j); /* if it was added */
bool journals_has(const char *name);

/* NULL if there is none. Only for the thread that uses that connection. */
struct journal_name *journals_find(const char *name);

/* In a forked child: whoever held the mutex is not there. */
void journals_forked(void);

#endif
