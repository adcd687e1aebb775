#include "vfs/util/url.h"

#include <ctype.h>
#include <stdlib.h>

#include "vfs/util/text_match.h"

#define LOCAL_SCHEME "file://"

bool url_decode(const char *text, size_t len, char *out, size_t size)
{
    size_t n = 0;

    for (size_t i = 0; i < len; i++, n++) {
        char c = text[i];

        if (c == '%' && len - i > 2 && isxdigit((unsigned char)text[i + 1]) && isxdigit((unsigned char)text[i + 2])) {
            const char hex[] = {text[i + 1], text[i + 2], '\0'};

            c = (char)strtol(hex, NULL, 16);
            i += 2;
        }
        if (c == '\0' || n + 1 >= size) {
            return false;
        }
        out[n] = c;
    }
    out[n] = '\0';
    return true;
}

bool url_local_path(const char *url, char *out, size_t size)
{
    const char *path;

    if (!has_prefix_any_case(url, LOCAL_SCHEME)) {
        return false;
    }
    path = url + strlen(LOCAL_SCHEME);

    /* file://localhost/PATH means the same as file:///PATH. */
    if (has_prefix_any_case(path, "localhost/")) {
        path += strlen("localhost");
    }
    return path[0] == '/' && url_decode(path, strlen(path), out, size);
}
