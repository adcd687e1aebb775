/* log_pieces - carries a long line through sqlite3_log, which cuts a message off after 209 bytes in most versions.
 *
 * A line is logged as pieces, one after the other and on one thread. Each begins with "dust: ". LOG_MORE ends a piece
 * that has a successor, and follows the "dust: " of that successor. A program that knows nothing of this logs several
 * readable lines. The command joins them. */
#ifndef DUST_VFS_UTIL_LOG_PIECES_H
#define DUST_VFS_UTIL_LOG_PIECES_H

#include <stddef.h>

#include "vfs/util/err.h"

#define LOG_MORE "[...]"

/* Logs `text` with `log`, which is sqlite3_log. Any thread. */
void log_in_pieces(void (*log)(int code, const char *format, ...), int code, const char *text);

/* One for each thread. All zeros at first. */
struct log_line {
    size_t n; /* of a line that is not complete yet */
    char text[2 * ERR_TEXT_MAX];
};

/* For a callback of SQLite's log. Returns the whole line that `piece` completes, or NULL if more follows. A message that
 * is not in pieces is returned as it is. */
const char *log_join_pieces(const char *piece, struct log_line *line);

#endif
