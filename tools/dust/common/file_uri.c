#include "tools/dust/common/file_uri.h"

#include <stdbool.h>
#include <string.h>

static bool is_plain(unsigned char c)
{
    return (c >= '0' && c <= '9') || (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z') || strchr("/._-,:", c) != NULL;
}

void file_uri_append(sqlite3_str *uri, const char *text)
{
    for (; *text != '\0'; text++) {
        unsigned char c = (unsigned char)*text;

        sqlite3_str_appendf(uri, is_plain(c) ? "%c" : "%%%02X", c);
    }
}

char *file_uri_in_member(const char *path, const char *first, const char *parameters)
{
    sqlite3_str *uri = sqlite3_str_new(NULL);

    /* Without the empty authority, a path that begins with two slashes would name a host. */
    sqlite3_str_appendall(uri, path[0] == '/' ? "file://" : "file:");
    file_uri_append(uri, path);
    sqlite3_str_appendall(uri, "?member=");
    file_uri_append(uri, first);
    sqlite3_str_appendall(uri, parameters);
    return sqlite3_str_finish(uri);
}
