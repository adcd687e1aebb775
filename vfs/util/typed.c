#include "vfs/util/typed.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define BYTE_ORDER_MARK "\xef\xbb\xbf"

static bool is_space(char c)
{
    return c == ' ' || (c >= '\t' && c <= '\r');
}

/* Strips white space, a byte order mark and enclosing quotes, again and again until none is left. */
const char *typed_trim(const char *text, size_t *n)
{
    while (*n > 0) {
        if (is_space(text[*n - 1])) {
            *n -= 1;
        } else if (is_space(text[0])) {
            text++;
            *n -= 1;
        } else if (*n >= 3 && memcmp(text, BYTE_ORDER_MARK, 3) == 0) { /* as from $(cat FILE) */
            text += 3;
            *n -= 3;
        } else if (*n >= 2 && (text[0] == '"' || text[0] == '\'') && text[*n - 1] == text[0] &&
                   memchr(text + 1, text[0], *n - 2) == NULL) {
            text++;
            *n -= 2;
        } else {
            break;
        }
    }
    return text;
}

bool typed_is_blank(const char *text)
{
    return text == NULL || typed_is(text, "");
}

bool typed_is(const char *text, const char *word)
{
    size_t n = strlen(text);

    text = typed_trim(text, &n);
    return n == strlen(word) && strncasecmp(text, word, n) == 0;
}

bool typed_path(const char *text, size_t n, char out[PATH_SIZE])
{
    const char *home = getenv("HOME");
    bool in_home;

    text = typed_trim(text, &n);
    in_home = home != NULL && n >= 2 && text[0] == '~' && text[1] == '/';
    return n > 0 && n < PATH_SIZE &&
           snprintf(out, PATH_SIZE, "%s%.*s", in_home ? home : "", (int)n - in_home, text + in_home) < PATH_SIZE;
}
