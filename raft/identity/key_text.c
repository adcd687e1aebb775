#include "raft/identity/key_text.h"

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "vfs/util/typed.h"

/* Converts UTF-16 to single bytes in place, and returns the new length. It is recognised by a byte order mark, or by a
 * zero byte in the first character. Other text is left as it is. A key is ASCII, so any other character only has to
 * stay something that is not part of a key. */
static size_t from_utf16(char *text, size_t n)
{
    const uint8_t *b = (const uint8_t *)text;
    bool little = n >= 2 && ((b[0] == 0xff && b[1] == 0xfe) || (b[0] != 0 && b[1] == 0));
    bool big = n >= 2 && ((b[0] == 0xfe && b[1] == 0xff) || (b[0] == 0 && b[1] != 0));
    size_t out = 0;

    if (!little && !big) {
        return n;
    }
    for (size_t i = 0; i + 1 < n; i += 2) {
        unsigned c = (unsigned)b[i + little] << 8 | b[i + !little];

        if (c != 0xfeff) {
            text[out++] = (char)(c < 0x80 ? c : c == 0xa0 ? ' ' : '?');
        }
    }
    return out;
}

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

    n = to_plain_characters(text, from_utf16(text, n));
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
