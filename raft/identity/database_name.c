#include "raft/identity/database_name.h"

#include <stdbool.h>

static bool is(const char *part, size_t len, const char *text)
{
    return len == strlen(text) && memcmp(part, text, len) == 0;
}

/* Every release lets a database be named like a super-journal, or like the files of a backup. */
static enum suffix suffix_of(const char *part, size_t len)
{
    size_t stem;
    enum suffix suffix = path_suffix(part, len, &stem);

    return suffix == SUFFIX_SAVED_FILES || (suffix == SUFFIX_JOURNAL && part[stem + 1] == 'm') ? SUFFIX_NONE : suffix;
}

/* A dropped or replaced database gets a name that is free, so those two suffixes need not be kept clear. */
static bool is_reserved(const char *part, size_t len, bool is_file)
{
    enum suffix suffix = is_file ? suffix_of(part, len) : SUFFIX_NONE;

    if (suffix != SUFFIX_NONE && suffix != SUFFIX_DROPPED && suffix != SUFFIX_REPLACED) {
        return true;
    }

    /* These are the member's state directory, and those of sync_names.h. */
    return is(part, len, DIRECTORY_MEMBER) || (part[0] == '.' && suffix_of(part, len) == SUFFIX_STATE);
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
        size_t n = part_length(name, len, at);

        if (is_reserved(name + at, n, at + n == len)) {
            rv = err_set(e, DUST_REFUSED,
                "\"%.*s\" cannot be a database's name, because dust or SQLite uses such names for its own files. "
                "Choose another",
                (int)len, name);
        }
    }
    return rv;
}

bool database_name_has_suffix(const char *name, size_t len)
{
    for (size_t at = 0; at < len; at += part_length(name, len, at) + 1) {
        if (suffix_of(name + at, part_length(name, len, at)) != SUFFIX_NONE) {
            return true;
        }
    }
    return false;
}
