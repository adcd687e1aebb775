#include "vfs/util/log_pieces.h"

#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#include "vfs/util/text_match.h"

#define PREFIX "dust: "
#define MESSAGE_MAX 209u

/* A piece ends after a word, or else after a character. The text is longer than `room`. */
static size_t piece_size(const char *text, size_t room)
{
    const char *space = memrchr(text + room / 2, ' ', room - room / 2);

    if (space != NULL) {
        return (size_t)(space + 1 - text);
    }
    for (int i = 0; i < 3 && (text[room] & 0xc0) == 0x80; i++) {
        room--;
    }
    return room;
}

void log_in_pieces(void (*log)(int code, const char *format, ...), int code, const char *text)
{
    const char *lead = PREFIX, *tail = ends_with(text, LOG_MORE) ? " " : "";

    /* `tail` keeps a text that itself ends in LOG_MORE from announcing another piece. */
    while (strlen(lead) + strlen(text) + strlen(tail) > MESSAGE_MAX) {
        size_t n = piece_size(text, MESSAGE_MAX - strlen(lead) - strlen(LOG_MORE));

        log(code, "%s%.*s" LOG_MORE, lead, (int)n, text);
        text += n;
        lead = PREFIX LOG_MORE;
    }
    log(code, "%s%s%s", lead, text, tail);
}

const char *log_join_pieces(const char *piece, struct log_line *line)
{
    bool continues = line->n != 0 && strncmp(piece, PREFIX LOG_MORE, strlen(PREFIX LOG_MORE)) == 0;
    bool has_more = strncmp(piece, PREFIX, strlen(PREFIX)) == 0 && ends_with(piece, LOG_MORE);
    size_t at = continues ? line->n : 0;

    line->n = 0;
    if (!continues && !has_more) {
        return piece;
    }
    piece += continues ? strlen(PREFIX LOG_MORE) : 0;
    snprintf(line->text + at, sizeof line->text - at, "%.*s", (int)(strlen(piece) - (has_more ? strlen(LOG_MORE) : 0)),
        piece);
    line->n = has_more ? strlen(line->text) : 0;
    return has_more ? NULL : line->text;
}
