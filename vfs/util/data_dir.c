#include "vfs/util/data_dir.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

const char *data_dir(char *out, size_t size, const char *database)
{
    snprintf(out, size, "%s" DATA_SUFFIX, database);
    return out;
}

const char *data_file(char *out, size_t size, const char *database, const char *fmt, ...)
{
    size_t n = (size_t)snprintf(out, size, "%s" DATA_SUFFIX "/", database);
    va_list ap;

    va_start(ap, fmt);
    if (n < size) {
        vsnprintf(out + n, size - n, fmt, ap);
    }
    va_end(ap);
    return out;
}

const char *data_in(char *out, size_t size, const char *dir, const char *name)
{
    snprintf(out, size, "%s/%s", dir, name);
    return out;
}

/* A directory of the user's may have the same suffix, but none of these files. Not inlined, so that its buffer is gone when it
 * returns. */
__attribute__((noinline)) bool data_dir_holds(const char *path)
{
    static const char *const signs[] = {DATA_HOST, DATA_LABEL, DATA_MEMBER};
    char sign[DATA_PATH_SIZE];

    for (const char *at = path; (at = strstr(at, DATA_SUFFIX "/")) != NULL; at++) {
        for (size_t i = 0; i < sizeof signs / sizeof signs[0]; i++) {
            snprintf(sign, sizeof sign, "%.*s" DATA_SUFFIX "/%s", (int)(at - path), path, signs[i]);
            if (access(sign, F_OK) == 0) {
                return true;
            }
        }
    }
    return false;
}
