/* raft/database_name: the input is a name. It is judged a second time here, from the rules. An accepted name leads
 * below the root, is the only spelling of its path, and is no file of dust's or SQLite's own. Whether a directory
 * is dust's depends on what is in it (vfs/paths/path_kind.h), unless it is hidden. */
#include "raft/identity/database_name.h"
#include "tests/fuzz/fuzz.h"

/* What dust and SQLite append to a database's path. */
static const char *const own_suffixes[] = {
    "-dust", "-dust.old", "-journal", "-wal", "-shm", "-restoring", "-restoring.partial"};
#define N_OWN_SUFFIXES (sizeof own_suffixes / sizeof own_suffixes[0])

static bool is_own(const char *part, bool is_file)
{
    const char *dash = strrchr(part, '-');
    bool found = strcmp(part, ".member") == 0 || (part[0] == '.' && dash != NULL && strcmp(dash, "-dust") == 0);

    for (size_t i = 0; is_file && dash != NULL && i < N_OWN_SUFFIXES; i++) {
        found = found || strcmp(dash, own_suffixes[i]) == 0;
    }
    return found;
}

/* Walks the name as the kernel would. Each part has to go one directory down. */
static bool is_below_root(const uint8_t *data, size_t size, bool *has_own_part)
{
    char text[DATABASE_NAME_MAX + 1] = "", *rest = text;
    unsigned depth = 0;

    if (size > DATABASE_NAME_MAX) {
        return false;
    }
    for (size_t i = 0; i < size; i++) {
        if (data[i] < 0x20 || data[i] == 0x7f) {
            return false;
        }
        text[i] = (char)data[i];
    }
    for (const char *part; (part = strsep(&rest, "/")) != NULL; depth++) {
        if (part[0] == '\0' || strcmp(part, ".") == 0 || strcmp(part, "..") == 0) {
            return false;
        }
        *has_own_part = *has_own_part || is_own(part, rest == NULL);
    }
    return depth <= DATABASE_DEPTH_MAX;
}

/* No other database can have the path of one of this one's files. */
static void check_neighbours(const char *name, size_t size)
{
    char other[DATABASE_NAME_MAX + 64];

    for (size_t i = 0; i < N_OWN_SUFFIXES; i++) {
        size_t len = (size_t)snprintf(other, sizeof other, "%.*s%s", (int)size, name, own_suffixes[i]);

        check(database_name_check(other, len, NULL) != DUST_OK);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *name = (char *)exact_copy(data, size);
    bool has_own_part = false, is_path = is_below_root(data, size, &has_own_part);
    struct err e;
    int rv;

    err_clear(&e);
    rv = database_name_check_path(name, size, &e);
    check_err(&e, rv);
    check(is_path ? rv == DUST_OK : rv == DUST_MISUSE || rv == DUST_TOOBIG);

    err_clear(&e);
    rv = rv == DUST_OK && has_own_part ? DUST_REFUSED : rv;
    check(database_name_check(name, size, &e) == rv);
    check_err(&e, rv);
    if (rv == DUST_OK) {
        check_neighbours(name, size);
    }
    free(name);
    return 0;
}
