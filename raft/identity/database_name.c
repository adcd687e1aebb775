#include "raft/identity/database_name.h"

#include <stdbool.h>
#include <string.h>

#include "vfs/util/data_dir.h"

static bool ends_with(const char *part, size_t len, const char *suffix)
{
    size_t n = strlen(suffix);

    return len >= n && memcmp(part + len - n, suffix, n) == 0;
}

static bool is(const char *part, size_t len, const char *text)
{
    return len == strlen(text) && ends_with(part, len, text);
}

/* Is this part of a path a name that dust or SQLite uses for its own files? */
static bool is_reserved(const char *part, size_t len)
{
    static const char *const suffixes[] = {
        DATA_SUFFIX, (DATA_SUFFIX ".old"), "-journal", "-wal", "-shm", "-replaced", "-restoring", "-restoring.partial"};
    size_t digits = 0;

    for (size_t i = 0; i < sizeof suffixes / sizeof suffixes[0]; i++) {
        if (ends_with(part, len, suffixes[i])) {
            return true;
        }
    }

    /* A dropped database's file ends with DROPPED_SUFFIX and an id. */
    while (digits < len && part[len - 1 - digits] >= '0' && part[len - 1 - digits] <= '9') {
        digits++;
    }
    return (digits != 0 && ends_with(part, len - digits, DROPPED_SUFFIX)) || is(part, len, DIRECTORY_MEMBER);
}

static size_t part_length(const char *name, size_t len, size_t at)
{
    const char *slash = memchr(name + at, '/', len - at);

    return slash != NULL ? (size_t)(slash - name) - at : len - at;
}

/* Checks that a name is safe to use as a path below the root. Names arrive over the network, and must not lead out of
 * it. */
int database_name_check_path(const char *name, size_t len, struct err *e)
{
    unsigned depth = 0;

    if (len == 0 || len > DATABASE_NAME_MAX) {
        return err_set(e, len == 0 ? DUST_MISUSE : DUST_TOOBIG,
            "a database's name has 1 to %d bytes, and this one has %zu. Choose a shorter path", DATABASE_NAME_MAX, len);
    }
    for (size_t i = 0; i < len; i++) {
        if ((unsigned char)name[i] < ' ' || name[i] == 0x7f) {
            return err_set(e, DUST_MISUSE, "a database's name cannot contain control characters. Rename the file");
        }
    }
    for (size_t at = 0; at <= len; at += part_length(name, len, at) + 1) {
        size_t n = part_length(name, len, at);

        if (n == 0 || is(name + at, n, ".") || is(name + at, n, "..")) {
            return err_set(e, DUST_MISUSE,
                "\"%.*s\" is not a database's name. Give its path below the member's directory, without . or ..",
                (int)len, name);
        }
        if (++depth > DATABASE_DEPTH_MAX) {
            return err_set(e, DUST_TOOBIG, "\"%.*s\" is more than %d directories deep. Move the file up", (int)len,
                name, DATABASE_DEPTH_MAX - 1);
        }
    }
    return DUST_OK;
}

int database_name_check(const char *name, size_t len, struct err *e)
{
    int rv = database_name_check_path(name, len, e);

    for (size_t at = 0; rv == DUST_OK && at < len; at += part_length(name, len, at) + 1) {
        if (is_reserved(name + at, part_length(name, len, at))) {
            rv = err_set(e, DUST_REFUSED,
                "\"%.*s\" cannot be a database's name, because dust or SQLite uses such names for its own files. "
                "Choose another",
                (int)len, name);
        }
    }
    return rv;
}
