/* checkpoint: a read that fails once does not put zeros into the journal, from where a crash would bring them back. */
#undef NDEBUG
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "vfs/disk/checkpoint.h"

#define PAGE 4096

static const sqlite3_io_methods *real_methods;
static int reads, failing_read;
static char path[64], journal[80];
static bool journal_has_header;

static int read_failing_once(sqlite3_file *file, void *buf, int n, sqlite3_int64 offset)
{
    reads++;
    return n == PAGE && reads == failing_read ? SQLITE_IOERR_CORRUPTFS : real_methods->xRead(file, buf, n, offset);
}

static int next_page(void *given, uint32_t *pgno, const uint8_t **page, struct err *e)
{
    static const uint8_t empty_leaf[PAGE] = {13};

    (void)e;
    *pgno = *(bool *)given ? 0 : 2;
    *page = empty_leaf;
    *(bool *)given = true;
    return DUST_OK;
}

static int rewind_pages(void *given, struct err *e)
{
    (void)e;
    *(bool *)given = false;
    return DUST_OK;
}

static void look_at_journal(void *unused)
{
    static char bytes[65536 + 4 * PAGE];
    FILE *file = fopen(journal, "rb");
    size_t n;

    (void)unused;
    if (file == NULL) {
        fail_msg("there is no journal");
        return;
    }
    n = fread(bytes, 1, sizeof bytes, file);
    fclose(file);
    journal_has_header = memmem(bytes, n, "SQLite format 3", strlen("SQLite format 3")) != NULL;
}

static int fold_once(void)
{
    sqlite3_vfs *base = sqlite3_vfs_find("unix");
    sqlite3_io_methods methods;
    bool given = false;
    const struct fold_source source = {.ctx = &given,
        .page_size = PAGE,
        .n_pages_after = 2,
        .id = {{1}},
        .marked = true,
        .repeat_ok = true,
        .lost_ok = true,
        .next = next_page,
        .rewind = rewind_pages,
        .before_write = look_at_journal};
    sqlite3_file *file = NULL;
    sqlite3 *db = NULL;
    struct err e;
    int rv;

    unlink(path);
    assert_int_equal(sqlite3_open(path, &db), SQLITE_OK);
    assert_int_equal(sqlite3_exec(db, "PRAGMA page_size = 4096; CREATE TABLE t(x)", NULL, NULL, NULL), SQLITE_OK);
    assert_int_equal(sqlite3_file_control(db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&file), SQLITE_OK);
    real_methods = file->pMethods;
    methods = *real_methods;
    methods.xRead = read_failing_once;
    file->pMethods = &methods;
    reads = 0;
    journal_has_header = false;
    rv = checkpoint_fold(base, file, sqlite3_db_filename(db, "main"), &source, &e);
    file->pMethods = real_methods;
    sqlite3_close(db);
    return rv;
}

static void test_each_read_fails_once(void **state)
{
    char dir[] = "/tmp/dust-checkpoint-XXXXXX";
    int folds = 0;

    (void)state;
    assert_non_null(mkdtemp(dir));
    snprintf(path, sizeof path, "%s/a.db", dir);
    snprintf(journal, sizeof journal, "%s-journal", path);
    do {
        failing_read++;
        if (fold_once() == DUST_OK) {
            assert_true(journal_has_header);
            folds++;
        }
    } while (reads >= failing_read);
    assert_true(folds > 2);
    unlink(path);
    rmdir(dir);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_each_read_fails_once)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
