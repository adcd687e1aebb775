/* sqlite3_complete decides where a statement ends, but it starts from the beginning at each call. To stay linear, this
 * file skips quotes and comments itself, and asks only at a semicolon that can be the last: the first one, and in a
 * trigger one that follows "; END". */
#include "tools/dust/common/sql_reader.h"

#include <errno.h>
#include <sqlite3.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "tools/dust/common/sql_blank.h"
#include "tools/dust/common/utf8.h"
#include "vfs/util/sql_scan.h"

#define FIRST_ROOM ((size_t)256 << 10)

static char *skip_blank(char *p)
{
    return p + sql_blank_size(p);
}

/* The next semicolon outside quotes and comments, or the end of the text. */
static char *find_semicolon(char *p)
{
    for (;;) {
        p += strcspn(p, ";'\"`[-/");
        if (*p == ';' || *p == '\0') {
            return p;
        }
        if (*p == '-' || *p == '/') {
            char *end = skip_blank(p);

            p = end != p ? end : p + 1;
        } else {
            p += sql_skip_quotes(p) - p;
        }
    }
}

static bool is_complete(char *sql, char *end)
{
    char saved = *end;
    bool complete;

    *end = '\0';
    complete = sqlite3_complete(sql) != 0;
    *end = saved;
    return complete;
}

/* Where the statement ends, or NULL if it does not end within the text. */
static char *find_end(char *sql)
{
    char *semicolon = find_semicolon(sql);

    if (*semicolon == ';' && is_complete(sql, semicolon + 1)) {
        return semicolon + 1;
    }

    /* The first semicolon has not ended it, so this is a trigger, which ends with "; END;". */
    while (*semicolon == ';') {
        char *word = skip_blank(semicolon + 1);

        semicolon = find_semicolon(word);
        if (*semicolon == ';' && strncasecmp(word, "END", 3) == 0 && skip_blank(word + 3) == semicolon) {
            return semicolon + 1;
        }
    }
    return NULL;
}

/* Moves the waiting text to the front of the buffer, and reads more after it. Returns 0 or an errno. */
static int refill(struct sql_reader *in, bool *at_end)
{
    size_t waiting = in->end - in->start;
    ssize_t n;

    if (waiting > in->limit) {
        return EMSGSIZE;
    }

    /* Read at least as much again as is waiting, so that scanning a long statement repeatedly stays linear. */
    if (in->buffer == NULL || waiting >= in->room / 2) {
        size_t room = in->room == 0 ? FIRST_ROOM : in->room * 2;
        char *larger;

        room = room < in->limit + FIRST_ROOM ? room : in->limit + FIRST_ROOM;
        larger = realloc(in->buffer, room + 1);
        if (larger == NULL) {
            return ENOMEM;
        }
        in->buffer = larger;
        in->room = room;
    }
    memmove(in->buffer, in->buffer + in->start, waiting);
    n = pread(in->fd, in->buffer + waiting, in->room - waiting, (off_t)in->offset);
    if (n < 0) {
        return errno;
    }
    in->end = waiting + (size_t)n;
    in->buffer[in->end] = '\0';
    in->start = in->offset == 0 && strncmp(in->buffer, UTF8_BYTE_ORDER_MARK, 3) == 0 ? 3 : 0;
    in->offset += (uint64_t)n;
    *at_end = n == 0;
    return 0;
}

static uint64_t count_lines(const char *from, const char *to)
{
    uint64_t n = 0;

    while ((from = memchr(from, '\n', (size_t)(to - from))) != NULL) {
        from++;
        n++;
    }
    return n;
}

/* Finds the next statement of the file, reading more until it is whole. */
int sql_reader_next(struct sql_reader *in, const char **sql)
{
    bool at_end = false;
    int error = 0;

    if (in->buffer == NULL) {
        error = refill(in, &at_end);
    } else {
        in->buffer[in->start] = in->covered;
    }
    for (; error == 0 && in->buffer != NULL; error = refill(in, &at_end)) {
        char *first = skip_blank(in->buffer + in->start);
        char *end = find_end(first);

        in->line = 1 + in->lines_passed + count_lines(in->buffer + in->start, first);

        /* The scan has stopped before the end of what was read, so the file has a NUL. */
        if (end == NULL && first + strlen(first) != in->buffer + in->end) {
            in->line += count_lines(first, first + strlen(first));
            return EILSEQ;
        }
        if (end != NULL || at_end) {
            in->comments = in->buffer + in->start;
            *sql = *first != '\0' ? first : NULL;
            in->start = end != NULL ? (size_t)(end - in->buffer) : in->end;
            in->lines_passed = in->line - 1 + count_lines(first, in->buffer + in->start);

            /* End the statement in place with a NUL. The next call puts the byte back. */
            in->covered = in->buffer[in->start];
            in->buffer[in->start] = '\0';
            return 0;
        }
    }
    return error;
}

void sql_reader_deinit(struct sql_reader *in)
{
    free(in->buffer);
}
