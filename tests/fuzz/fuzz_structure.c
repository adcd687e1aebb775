/* tools/dust/changes/rows/structure, structure_check: whether a database's pages are sound. The input is the file.
 *
 * The check reads nothing outside it. If it passes a file whose schema SQLite can read, SQLite's own check finds no fault in the pages. */
#include <sqlite3.h>

#include "tests/fuzz/fuzz.h"
#include "tools/dust/changes/rows/structure.h"
#include "vfs/util/bytes.h"

static int read_input(void *user, uint64_t offset, void *out, size_t len, struct err *e)
{
    const struct input *in = user;

    (void)e;
    check(offset <= in->left && len <= in->left - offset);
    memcpy(out, in->p + offset, len);
    return DUST_OK;
}

static int require_sound_pages(void *unused, int n_columns, char **values, char **names)
{
    (void)unused, (void)n_columns, (void)names;
    check(values[0] == NULL || strstr(values[0], "*** in database") == NULL);
    return 0;
}

static void compare_with_sqlite(const uint8_t *data, size_t size)
{
    uint8_t *copy = must_alloc(size);
    sqlite3 *db;

    memcpy(copy, data, size);
    put_be32(copy + 28, 0); /* the caller of the check takes the number of pages from the header */
    check(sqlite3_open(":memory:", &db) == SQLITE_OK);
    check(sqlite3_deserialize(db, "main", copy, (int64_t)size, (int64_t)size, SQLITE_DESERIALIZE_READONLY) == 0);

    /* A damaged name or definition can hide a tree from SQLite, or make it list one twice. */
    if (sqlite3_exec(db, "SELECT a FROM t INDEXED BY i WHERE a = 1; SELECT k FROM w", NULL, NULL, NULL) == SQLITE_OK) {
        sqlite3_exec(db, "PRAGMA quick_check", require_sound_pages, NULL, NULL);
    }
    sqlite3_close(db);
    free(copy);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    struct err e;
    int rv;

    err_clear(&e);
    rv = structure_check(&(struct db_version){.size = size, .read = read_input, .user = &in}, &e);
    check_err(&e, rv);
    check(rv == DUST_OK || rv == DUST_CORRUPT);
    if (rv == DUST_OK && size != 0 && size % 512 == 0 && data[16] == 2) {
        compare_with_sqlite(data, size);
    }
    return 0;
}
