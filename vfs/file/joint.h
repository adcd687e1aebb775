/* joint - a transaction that has the write locks of several replicated databases. Each database is a *part* of it.
 *
 * The log has no entry for two databases, so the parts that have changed commit one after the other. That is allowed where SQLite does
 * the same, for ANALYZE and the like, and with the option split_commits. tools/dust/run/view/attached.c has the same rules for the view.
 *
 *   open ──the first changed part is to commit: joint_check──▶ refused, and SQLite rolls all parts back
 *                                                          └─▶ that part commits: joint_note_commit──▶ the others follow
 *
 * Invariants
 *   - A refusal comes before any part has committed.
 *   - Once a part has committed, the program never gets SQLITE_BUSY, which would invite it to repeat that part.
 *
 * Failure cases
 *   - The process dies or the majority is lost between two parts: the first stays, and the COMMIT has not succeeded.
 *   - Two connections take the write locks in opposite orders: the busy timeout of one runs out.
 *   - It cannot be told whether a part has changed, without the statement hook and before SQLite 3.39: it counts as changed.
 *
 * Used by the connection's thread only. */
#ifndef DUST_VFS_FILE_JOINT_H
#define DUST_VFS_FILE_JOINT_H

#include <sqlite3.h>
#include <stdbool.h>

struct dfile;

/* It is cleared at the end of each write transaction. */
struct joint {
    sqlite3_file *journal; /* SQLite's, which is open once a page has changed; NULL: not known */
    bool is_blank;         /* it is a new database, to which BEGIN IMMEDIATE has only given a first page */
    bool has_super_journal;
    bool follows_commit; /* another part has committed */
};

/* The file has this schema name on its connection. */
void joint_note_name(struct dfile *f, const char *name);

/* The program has set the journal mode: of this file, or of all on the connection. */
void joint_note_journal_mode(struct dfile *f, const char *mode);

/* Before the file's commit. A SQLite code. */
int joint_check(struct dfile *f);

/* After it, with its SQLite code. Returns the one that SQLite is to get. */
int joint_note_commit(struct dfile *f, int rc);

#endif
