/* sqltext - the text of the statements of a transaction, as it goes into the log with it: a record for people. */
#ifndef DUST_VFS_SQLTEXT_H
#define DUST_VFS_SQLTEXT_H

#include <stdbool.h>
#include <stdint.h>

#define SQL_TEXT_MAX 8192 /* bytes; what is over is cut, and marked as cut */

/* A file control that adds its argument, a string, to the text of the open write transaction, whatever `statements` is. */
#define SQLTEXT_FCNTL_ADD 0x64757375

/* These two, with a number between them, begin the text of a transaction that several HTTP requests share. */
#define BATCH_MARK "/* dust batch of "
#define BATCH_MARK_END " requests */"

/* The text of a transaction that stores what a running program has done to its files (tools/dust/run/files/cut.h). The second says that
 * a commit is waiting for it. */
#define FILES_MARK "/* dust files */"
#define AWAITED_FILES_MARK "/* dust files before a commit */"

/* Follows a statement that has failed, if some of its changes may have stayed. */
#define FAILED_MARK "/* the statement above failed */"

struct sqltext {
    char *text; /* not terminated; NULL: none yet */
    uint32_t len;
    bool cut;
    uint64_t generation; /* how often it has begun anew */
};

/* The end of the text at some time. */
struct sqltext_place {
    uint64_t generation;
    uint32_t len;
    bool cut;
};

/* Add a statement. Without memory it is left out. */
void sqltext_add(struct sqltext *t, const char *sql);

struct sqltext_place sqltext_end(const struct sqltext *t);

/* Drop what was added after the place. That is everything if the text has begun anew since. */
void sqltext_go_back(struct sqltext *t, struct sqltext_place place);

/* Begin anew; the memory is kept. */
void sqltext_forget(struct sqltext *t);

void sqltext_deinit(struct sqltext *t);

#endif
