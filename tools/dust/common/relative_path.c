#include "tools/dust/common/relative_path.h"

#include <stdio.h>
#include <string.h>

static const char *after_name(const char *path)
{
    path += strcspn(path, "/");
    return path + strspn(path, "/");
}

static bool begin_alike(const char *a, const char *b)
{
    size_t n = strcspn(a, "/");

    return n == strcspn(b, "/") && strncmp(a, b, n) == 0;
}

static void append_name(char out[REAL_PATH_SIZE], const char *name)
{
    size_t n = strcmp(out, ".") == 0 ? 0 : strlen(out);

    if (name[0] != '\0' && strcmp(name, ".") != 0) {
        snprintf(out + n, REAL_PATH_SIZE - n, "%s%s", n == 0 || out[n - 1] == '/' ? "" : "/", name);
    }
}

const char *relative_path(const char *from, const char *path, char out[REAL_PATH_SIZE])
{
    while (*from != '\0' && begin_alike(from, path)) {
        from = after_name(from);
        path = after_name(path);
    }
    snprintf(out, REAL_PATH_SIZE, ".");
    for (; *from != '\0'; from = after_name(from)) {
        append_name(out, "..");
    }
    append_name(out, path);
    return out;
}

const char *parent_path(const char *path, char out[REAL_PATH_SIZE])
{
    const char *slash = strrchr(path, '/');

    if (slash == NULL) {
        snprintf(out, REAL_PATH_SIZE, ".");
    } else {
        snprintf(out, REAL_PATH_SIZE, "%.*s", slash == path ? 1 : (int)(slash - path), path);
    }
    return out;
}

const char *joined_path(const char *directory, const char *path, char out[REAL_PATH_SIZE])
{
    snprintf(out, REAL_PATH_SIZE, "%s", directory);
    append_name(out, path);
    return out;
}
