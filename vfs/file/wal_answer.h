/* wal_answer - lets SQLite itself answer "wal" to PRAGMA journal_mode, so that the result column has its usual name.
 * See wal_answer.c. Used under the mutex of the file's connection. */
#ifndef DUST_VFS_FILE_WAL_ANSWER_H
#define DUST_VFS_FILE_WAL_ANSWER_H

#include "vfs/file/file.h"

/* Call while the PRAGMA is being prepared. True: SQLite will report "wal" until the connection next reads the database.
 * False: that is not possible now, and nothing has changed. */
bool wal_answer_prepare(struct dfile *f);

#endif
