/* sql_reader - reads a file of SQL one statement at a time. It holds little more than that statement in memory. */
#ifndef DUST_TOOLS_COMMON_SQL_READER_H
#define DUST_TOOLS_COMMON_SQL_READER_H

#include <stddef.h>
#include <stdint.h>

/* Set `fd` and `limit`, and the rest to zero. */
struct sql_reader {
    int fd;
    size_t limit;         /* of one statement, in bytes */
    uint64_t line;        /* where the last statement began, or the NUL is; counted from 1 */
    const char *comments; /* the blanks before the last statement, which follows them, or before the end of the file */
    uint64_t offset, lines_passed;
    char *buffer; /* what was read and not yet returned is from `start` to `end` */
    size_t start, end, room;
    char covered; /* the byte at `start`, where the last statement's NUL is */
};

/* Sets *sql to the next statement, without the spaces and comments before it, or to NULL at the end of the file. It is
 * valid until the next call. Returns 0 or an errno: EMSGSIZE if the statement is too long, EILSEQ if it has a NUL. */
int sql_reader_next(struct sql_reader *in, const char **sql);

void sql_reader_deinit(struct sql_reader *in);

#endif
