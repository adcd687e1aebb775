/* database: what app.db is when it is opened, marks put on and taken off, folding, and reading past the marks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <pthread.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vfs/db/database.h"
#include "vfs/format/mark.h"
#include "vfs/format/new_header.h"
#include "vfs/ipc/takeover.h"

static char folder[64], path[96];
static struct database *db;
static struct database_content content;
static const struct database_options options = {.timeout_ms = 1000, .turn_timeout_ms = 30000};

static void plain(const char *sql)
{
    sqlite3 *c;
    char *text = NULL;

    assert_int_equal(sqlite3_open(path, &c), SQLITE_OK);
    if (sqlite3_exec(c, sql, NULL, NULL, &text) != SQLITE_OK) {
        fail_msg("%s: %s", sql, text);
    }
    assert_int_equal(sqlite3_close(c), SQLITE_OK);
}

static int plain_int(const char *sql)
{
    sqlite3 *c;
    sqlite3_stmt *s;
    int v;

    assert_int_equal(sqlite3_open_v2(path, &c, SQLITE_OPEN_READONLY, NULL), SQLITE_OK);
    assert_int_equal(sqlite3_prepare_v2(c, sql, -1, &s, NULL), SQLITE_OK);
    assert_int_equal(sqlite3_step(s), SQLITE_ROW);
    v = sqlite3_column_int(s, 0);
    sqlite3_finalize(s);
    sqlite3_close(c);
    return v;
}

static int set_up(void **state)
{
    char dust[128];

    (void)state;
    strcpy(folder, "/tmp/dust-test-database-XXXXXX");
    if (mkdtemp(folder) == NULL) {
        return -1;
    }
    snprintf(path, sizeof path, "%s/app.db", folder);
    snprintf(dust, sizeof dust, "%s-dust", path);
    db = NULL;
    return mkdir(dust, 0700);
}

static int tear_down(void **state)
{
    char command[128];

    (void)state;
    database_free(db);
    snprintf(command, sizeof command, "rm -r %s", folder);
    return system(command);
}

static void open_it(void)
{
    struct err e = {0};

    if (database_new(&db, sqlite3_vfs_find("unix"), path, &options, &e) != DUST_OK ||
        database_open_file(db, &content, &e) != DUST_OK) {
        fail_msg("%s", e.text);
    }
}

static struct vid an_id(uint8_t first)
{
    struct vid id = {{first, 1, 2, 3}};

    return id;
}

static void test_an_empty_file_is_empty(void **state)
{
    (void)state;
    open_it();
    assert_false(content.marked);
    assert_int_equal(content.n_pages, 0);
}

/* Transactions of two processes that have made none yet do not get the same number. */
static void test_numbers_of_two(void **state)
{
    struct database *other;
    struct err e;

    (void)state;
    open_it();
    assert_int_equal(database_new(&other, sqlite3_vfs_find("unix"), path, &options, &e), DUST_OK);
    assert_true(atomic_load(&db->origin_seq) != atomic_load(&other->origin_seq));
    database_free(other);
}

static void test_an_ordinary_database_is_not_marked(void **state)
{
    (void)state;
    plain("PRAGMA page_size=1024; CREATE TABLE t(x); INSERT INTO t VALUES(zeroblob(5000))");
    open_it();
    assert_false(content.marked);
    assert_false(content.wal);
    assert_int_equal(content.page_size, 1024);
    assert_int_equal(content.n_pages, plain_int("PRAGMA page_count"));
}

static void test_a_wal_database_is_said_to_be_one(void **state)
{
    (void)state;
    plain("PRAGMA journal_mode=WAL; CREATE TABLE t(x)");
    open_it();
    assert_true(content.wal);
}

static void test_a_truncated_database_is_refused(void **state)
{
    struct err e = {0};

    (void)state;
    plain("CREATE TABLE t(x); INSERT INTO t VALUES(zeroblob(50000))");
    assert_int_equal(truncate(path, 5 * 4096), 0);
    assert_int_equal(database_new(&db, sqlite3_vfs_find("unix"), path, &options, &e), DUST_OK);
    assert_int_equal(database_open_file(db, &content, &e), DUST_CORRUPT);
    assert_non_null(strstr(e.text, "truncated"));
}

static void test_what_is_no_database_is_refused(void **state)
{
    struct err e = {0};
    FILE *f = fopen(path, "w");

    (void)state;
    for (int i = 0; i < 1000; i++) {
        fputs("not a database\n", f);
    }
    fclose(f);
    assert_int_equal(database_new(&db, sqlite3_vfs_find("unix"), path, &options, &e), DUST_OK);
    assert_int_not_equal(database_open_file(db, &content, &e), DUST_OK);
    assert_true(e.text[0] != '\0');
}

/* The marks: plain programs read the file, cannot write it, and what dust reads has none of them. */
static void test_begin_and_end(void **state)
{
    struct vid id = an_id(9);
    uint8_t header[HEADER_SIZE];
    struct err e = {0};
    struct vid found;
    sqlite3 *c;

    (void)state;
    plain("CREATE TABLE t(x); INSERT INTO t VALUES(41)");
    open_it();
    assert_int_equal(database_begin(db, &id, content.n_pages, &e), DUST_OK);
    assert_int_equal(store_format(db->store, content.page_size, &id, 0, content.n_pages, &e), DUST_OK);
    assert_int_equal(plain_int("SELECT x FROM t"), 41);
    assert_int_equal(sqlite3_open(path, &c), SQLITE_OK);
    assert_int_equal(sqlite3_exec(c, "INSERT INTO t VALUES(42)", NULL, NULL, NULL), SQLITE_READONLY);
    sqlite3_close(c);
    assert_int_equal(database_read_base(db, header, sizeof header, 0), SQLITE_OK);
    assert_int_equal(mark_read(header, &found), MARK_NONE);
    assert_int_equal(header[18], 1);
    assert_int_equal(database_end(db, &e), DUST_OK);
    plain("INSERT INTO t VALUES(42)");
    assert_int_equal(plain_int("SELECT count(*) FROM t"), 2);
}

static int cannot_open(sqlite3_vfs *vfs, const char *name, sqlite3_file *file, int flags, int *out_flags)
{
    (void)vfs;
    (void)name;
    (void)flags;
    (void)out_flags;
    file->pMethods = NULL;
    return SQLITE_CANTOPEN;
}

/* … nor open anything from then on. */
static int cannot_delete(sqlite3_vfs *vfs, const char *name, int sync)
{
    (void)name;
    (void)sync;
    vfs->xOpen = cannot_open;
    return SQLITE_IOERR_DELETE;
}

/* The new page 1 is there, and a journal that takes it back: it is not ended, though it has no marks. */
static void test_an_end_that_failed(void **state)
{
    const struct vid id = an_id(9);
    sqlite3_vfs vfs = *sqlite3_vfs_find("unix");
    struct err e = {0};

    (void)state;
    plain("CREATE TABLE t(x); INSERT INTO t VALUES(41)");
    open_it();
    assert_int_equal(database_begin(db, &id, content.n_pages, &e), DUST_OK);
    assert_int_equal(store_format(db->store, content.page_size, &id, 0, content.n_pages, &e), DUST_OK);
    vfs.xDelete = cannot_delete;
    db->base = &vfs;
    assert_int_equal(database_end(db, &e), DUST_IO);
    db->base = sqlite3_vfs_find("unix");
    assert_int_equal(database_end(db, &e), DUST_OK);
    plain("INSERT INTO t VALUES(42)");
    assert_int_equal(plain_int("SELECT count(*) FROM t"), 2);
}

/* Give the store a new version of the first page, as SQLite's commit would have made it. */
/* Until the marks are there a plain program may write, or is kept from it. */
static void test_written_to_before_it_begins(void **state)
{
    const struct vid id = an_id(5);
    sqlite3 *other;
    struct err e;

    (void)state;
    plain("CREATE TABLE t(x)");
    open_it();
    plain("INSERT INTO t VALUES(zeroblob(100000))");
    assert_int_equal(database_reserve(db, &content, &e), DUST_OK);
    assert_true(content.n_pages > 20);
    assert_int_equal(sqlite3_open(path, &other), SQLITE_OK);
    assert_int_equal(sqlite3_exec(other, "DELETE FROM t", NULL, NULL, NULL), SQLITE_BUSY);
    assert_int_equal(database_begin(db, &id, content.n_pages, &e), DUST_OK);
    assert_int_equal(sqlite3_exec(other, "DELETE FROM t", NULL, NULL, NULL), SQLITE_READONLY);
    sqlite3_close(other);
    assert_int_equal(plain_int("SELECT length(x) FROM t"), 100000);
}

/* A plain program's commit writes the header before the pages that lengthen the file. */
static void test_opened_amid_a_commit(void **state)
{
    const off_t half_written = 5 * 4096;
    struct stat whole;
    struct err e;

    (void)state;
    plain("CREATE TABLE t(x); INSERT INTO t VALUES(zeroblob(50000))");
    assert_int_equal(stat(path, &whole), 0);
    assert_int_equal(truncate(path, half_written), 0);
    assert_int_equal(database_new(&db, sqlite3_vfs_find("unix"), path, &options, &e), DUST_OK);
    assert_int_equal(database_open_file(db, NULL, &e), DUST_OK);

    /* With the lock, no commit can explain a short file. */
    assert_int_equal(database_reserve(db, &content, &e), DUST_CORRUPT);
    assert_int_equal(truncate(path, whole.st_size), 0);
    assert_int_equal(database_reserve(db, &content, &e), DUST_OK);
    assert_int_equal(content.n_pages * 4096, whole.st_size);
}

static void *lock_for_a_moment(void *file)
{
    sqlite3_file *f = file;

    usleep(50000);
    f->pMethods->xUnlock(f, SQLITE_LOCK_NONE);
    return NULL;
}

/* After a power loss a plain program may be the first to put the journal back. */
static void test_another_one_is_at_the_journal(void **state)
{
    sqlite3_vfs *vfs = sqlite3_vfs_find("unix");
    sqlite3_file *f = calloc(1, (size_t)vfs->szOsFile);
    char journal[128], command[300];
    pthread_t thread;
    sqlite3 *c;

    (void)state;
    snprintf(journal, sizeof journal, "%s-journal", path);
    plain("CREATE TABLE t(x); INSERT INTO t VALUES(zeroblob(100000))");
    assert_int_equal(sqlite3_open(path, &c), SQLITE_OK);
    assert_int_equal(sqlite3_exec(c,
                         "PRAGMA cache_size = 2; BEGIN; UPDATE t SET x = 1; CREATE TABLE u(x);"
                         "INSERT INTO u VALUES(zeroblob(50000))",
                         NULL, NULL, NULL),
        SQLITE_OK);
    snprintf(command, sizeof command, "cp %s %s.kept", journal, journal);
    assert_int_equal(system(command), 0);
    assert_int_equal(sqlite3_exec(c, "ROLLBACK", NULL, NULL, NULL), SQLITE_OK);
    sqlite3_close(c);
    snprintf(command, sizeof command, "%s.kept", journal);
    assert_int_equal(rename(command, journal), 0);
    assert_int_equal(vfs->xOpen(vfs, path, f, SQLITE_OPEN_READWRITE | SQLITE_OPEN_MAIN_DB, NULL), SQLITE_OK);
    assert_int_equal(f->pMethods->xLock(f, SQLITE_LOCK_SHARED), SQLITE_OK);
    assert_int_equal(pthread_create(&thread, NULL, lock_for_a_moment, f), 0);
    open_it();
    pthread_join(thread, NULL);
    f->pMethods->xClose(f);
    free(f);
    assert_int_equal(access(journal, F_OK), -1);
    assert_int_equal(plain_int("SELECT length(x) FROM t"), 100000);
}

static struct vid agree_on_new_page1(void)
{
    struct vid id = an_id(10);
    struct version *voided;
    struct head_info head;
    uint8_t *page = malloc(db->page_size);
    struct err e = {0};
    uint32_t node;

    store_agreed(db->store, &head);
    assert_int_equal(database_read_base(db, page, db->page_size, 0), SQLITE_OK);
    header_advance(page);
    page[60 + 3] = 77; /* user_version, the last of its four bytes */
    assert_int_equal(store_frame_new(db->store, 1, &node, &e), DUST_OK);
    store_frame_write(db->store, node, 0, page, db->page_size);
    assert_int_equal(store_agree(db->store, &id, &head.id, head.n_pages, &node, 1, 5, &voided, &e), DUST_OK);
    assert_null(voided);
    free(page);
    return id;
}

static void test_a_checkpoint_brings_the_file_to_the_version(void **state)
{
    struct vid first = an_id(9), id, found;
    uint8_t header[HEADER_SIZE];
    struct head_info at;
    struct err e = {0};
    FILE *f;

    (void)state;
    plain("CREATE TABLE t(x); INSERT INTO t VALUES(41)");
    open_it();
    assert_int_equal(database_begin(db, &first, content.n_pages, &e), DUST_OK);
    assert_int_equal(store_format(db->store, content.page_size, &first, 0, content.n_pages, &e), DUST_OK);
    id = agree_on_new_page1();
    assert_int_equal(plain_int("PRAGMA user_version"), 0);
    assert_true(database_hold(db, true));
    assert_int_equal(database_checkpoint(db, &at, &e), DUST_BUSY);
    assert_int_equal(plain_int("PRAGMA user_version"), 0);
    assert_true(database_hold(db, false));
    assert_int_equal(database_checkpoint(db, &at, &e), DUST_OK);
    assert_int_equal(at.index, 5);
    assert_true(vid_equal(&at.id, &id));
    assert_int_equal(plain_int("PRAGMA user_version"), 77);
    f = fopen(path, "r");
    assert_int_equal(fread(header, 1, sizeof header, f), sizeof header);
    fclose(f);
    assert_int_equal(mark_read(header, &found), MARK_DUST);
    assert_true(vid_equal(&found, &id));
}

static void *checkpoint_thread(void *arg)
{
    struct err e;

    (void)arg;
    return (void *)(intptr_t)database_checkpoint(db, NULL, &e);
}

/* A version is agreed when a majority has it; this member's own log may not be on disk up to there. */
static void test_a_checkpoint_waits_for_the_log(void **state)
{
    struct vid first = an_id(9), none = {{0}}, id;
    struct err e = {0};
    pthread_t thread;
    void *rv;

    (void)state;
    plain("CREATE TABLE t(x)");
    open_it();
    assert_int_equal(database_begin(db, &first, content.n_pages, &e), DUST_OK);
    assert_int_equal(store_format(db->store, content.page_size, &first, 0, content.n_pages, &e), DUST_OK);
    store_set_durable(db->store, 4, &none);
    assert_int_equal(database_checkpoint(db, NULL, &e), DUST_OK); /* nothing to do */
    id = agree_on_new_page1();
    assert_int_equal(database_checkpoint(db, NULL, &e), DUST_BUSY);
    assert_non_null(strstr(e.text, "flushed"));
    assert_int_equal(plain_int("PRAGMA user_version"), 0);
    assert_int_equal(pthread_create(&thread, NULL, checkpoint_thread, NULL), 0);
    store_set_durable(db->store, 4, &none);
    store_set_durable(db->store, 5, &none);
    assert_int_equal(pthread_join(thread, &rv), 0);
    assert_int_equal((intptr_t)rv, DUST_OK);
    assert_int_equal(plain_int("PRAGMA user_version"), 77);
    /* … or it is noted elsewhere. */
    store_set_durable(db->store, 3, &none);
    assert_int_equal(store_wait_durable(db->store, &(struct head_info){.index = 5, .id = id}, 0), DUST_BUSY);
    store_set_durable(db->store, 3, &id);
    assert_int_equal(store_wait_durable(db->store, &(struct head_info){.index = 5, .id = id}, 0), DUST_OK);
}

static void rename_file(const char *from, const char *to)
{
    assert_int_equal(rename(from, to), 0);
}

/* What is folded into a file without the name is found by nobody. Another name that leads to it is as good. */
static void test_nothing_is_folded_into_a_file_that_was_moved(void **state)
{
    struct vid first = an_id(9);
    struct err e = {0};
    char aside[128], host[128], host_aside[128];

    (void)state;
    snprintf(aside, sizeof aside, "%s.aside", path);
    snprintf(host, sizeof host, "%s-dust/host", path);
    snprintf(host_aside, sizeof host_aside, "%s-dust/host.aside", path);
    plain("CREATE TABLE t(x)");
    open_it();
    assert_int_equal(database_begin(db, &first, content.n_pages, &e), DUST_OK);
    assert_int_equal(store_format(db->store, content.page_size, &first, 0, content.n_pages, &e), DUST_OK);
    agree_on_new_page1();
    rename_file(path, aside);
    assert_int_equal(database_checkpoint(db, NULL, &e), DUST_MOVED);
    assert_non_null(strstr(e.text, path));
    plain("CREATE TABLE another(x)"); /* in its place */
    assert_int_equal(database_checkpoint(db, NULL, &e), DUST_MOVED);
    rename_file(aside, path);
    rename_file(host, host_aside);
    assert_int_equal(database_checkpoint(db, NULL, &e), DUST_MOVED);
    assert_non_null(strstr(e.text, db->dir));
    rename_file(host_aside, host);
    assert_int_equal(plain_int("PRAGMA user_version"), 0);
    rename_file(path, aside);
    assert_int_equal(symlink(aside, path), 0);
    assert_int_equal(database_checkpoint(db, NULL, &e), DUST_OK);
    assert_int_equal(plain_int("PRAGMA user_version"), 77);
}

static void test_what_it_is_when_opened_again(void **state)
{
    struct vid first = an_id(9), id;
    struct err e = {0};

    (void)state;
    plain("CREATE TABLE t(x)");
    open_it();
    assert_int_equal(database_begin(db, &first, content.n_pages, &e), DUST_OK);
    assert_int_equal(store_format(db->store, content.page_size, &first, 0, content.n_pages, &e), DUST_OK);
    id = agree_on_new_page1();
    assert_int_equal(database_checkpoint(db, NULL, &e), DUST_OK);
    database_free(db);
    open_it();
    assert_true(content.marked);
    assert_true(vid_equal(&content.id, &id));
}

/* Whoever hosts the member next, and after that one: the process that had the turn comes first, and nobody else before
 * it is given up. */
static void test_the_turn_of_a_former_host(void **state)
{
    struct vid first = an_id(1);
    struct database *next[2];
    struct ticket k;
    struct err e;

    (void)state;
    plain("CREATE TABLE t(x)");
    open_it();
    assert_int_equal(store_format(db->store, content.page_size, &first, 0, content.n_pages, &e), DUST_OK);
    assert_int_equal(database_supersede(db, &e), DUST_OK);
    store_set_turn_of(db->store, 77, 3);
    ticket_init(&k);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(database_new(&next[i], sqlite3_vfs_find("unix"), path, &options, &e), DUST_OK);
        assert_int_equal(store_format(next[i]->store, content.page_size, &first, 0, content.n_pages, &e), DUST_OK);
        assert_int_equal(database_supersede(next[i], &e), DUST_OK);
        turn_open(&next[i]->turn);
        assert_int_equal(turn_take(&next[i]->turn, &k, 0, 0), DUST_BUSY);
    }
    takeover_end_reservation(next[1], 77);
    assert_int_equal(turn_take(&next[1]->turn, &k, 0, 0), DUST_OK);
    turn_drop(&next[1]->turn, &k);
    database_free(next[0]);
    database_free(next[1]);
}

/* As after a power loss, which may take the checksum of a new database. */
static void open_first_page_without_sums(uint8_t last_byte)
{
    static uint8_t page[DEFAULT_PAGE_SIZE];
    const struct vid id = an_id(3);
    FILE *f = fopen(path, "w");

    header_write_placeholder(page, sizeof page);
    mark_write(page, &id);
    page[sizeof page - 1] = last_byte;
    assert_true(fwrite(page, sizeof page, 1, f) == 1 && fclose(f) == 0);
    open_it();
    assert_int_equal(database_sums_open(db, &id, 1, NULL), DUST_OK);
}

static void test_a_placeholder_needs_no_other_member_to_confirm_it(void **state)
{
    (void)state;
    open_first_page_without_sums(0);
    assert_false(database_unverified(db));
}

static void test_any_other_page_does(void **state)
{
    (void)state;
    open_first_page_without_sums(1);
    assert_true(database_unverified(db));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_an_empty_file_is_empty, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_numbers_of_two, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_an_ordinary_database_is_not_marked, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_wal_database_is_said_to_be_one, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_truncated_database_is_refused, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_what_is_no_database_is_refused, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_begin_and_end, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_an_end_that_failed, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_written_to_before_it_begins, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_opened_amid_a_commit, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_another_one_is_at_the_journal, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_checkpoint_brings_the_file_to_the_version, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_checkpoint_waits_for_the_log, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_nothing_is_folded_into_a_file_that_was_moved, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_what_it_is_when_opened_again, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_the_turn_of_a_former_host, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_placeholder_needs_no_other_member_to_confirm_it, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_any_other_page_does, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
