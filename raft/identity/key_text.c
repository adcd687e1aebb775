#include "raft/identity/key_text.h"

#include <string.h>

#include "vfs/util/typed.h"

/* Drops UTF-8 byte order marks, and turns no-break spaces into spaces, CR and CRLF into LF, and letters into lower
 * case. It works in place, and returns the new length. */
static size_t to_plain_characters(char *text, size_t n)
{
    size_t out = 0;

    for (size_t i = 0; i < n; i++) {
        char c = text[i];

        if (n - i >= 3 && memcmp(text + i, "\xef\xbb\xbf", 3) == 0) { /* in mid-file too, after `cat old new` */
            i += 2;
        } else if (n - i >= 2 && memcmp(text + i, "\xc2\xa0", 2) == 0) { /* a no-break space */
            text[out++] = ' ';
            i++;
        } else if (c != '\r' || i + 1 == n || text[i + 1] != '\n') {
            text[out++] = (char)(c == '\r' ? '\n' : c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c);
        }
    }
    return out;
}

/* Undoes in place what an editor may have done to a key file: it converts the characters, and then trims each line. */
size_t key_text_clean(char *text, size_t n)
{
    size_t out = 0;

    n = to_plain_characters(text, n);
    for (size_t at = 0; at < n;) {
        const char *end = memchr(text + at, '\n', n - at);
        size_t whole = end != NULL ? (size_t)(end - text) - at : n - at, kept = whole;
        const char *line = typed_trim(text + at, &kept);

        memmove(text + out, line, kept);
        out += kept;

        /* Empty lines are kept, so that an error names the right line of the file. */
        if (end != NULL) {
            text[out++] = '\n';
        }
        at += whole + 1;
    }
    return out;
}
