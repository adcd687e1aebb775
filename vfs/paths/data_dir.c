#include "vfs/paths/data_dir.h"

#include <stdio.h>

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
