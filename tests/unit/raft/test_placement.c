/* Before a database's label is removed, its file is empty on the disk if it never got content, and otherwise plain. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "raft/databases/placement.h"
#include "vfs/disk/unmark.h"
#include "vfs/format/mark.h"
#include "vfs/paths/data_scope.h"

static sqlite3_vfs *real_vfs;
static sqlite3_io_methods watched_methods;
static int (*real_sync)(sqlite3_file *, int);
static char path[PATH_MAX];
static bool was_flushed_in_time;

static int watched_sync(sqlite3_file *file, int flags)
{
    sqlite3_int64 size = -1;

    file->pMethods->xFileSize(file, &size);
    was_flushed_in_time = size == 0 && label_exists(path);
    return real_sync(file, flags);
}

static int watched_open(sqlite3_vfs *vfs, const char *name, sqlite3_file *file, int flags, int *got)
{
    int rc = real_vfs->xOpen(real_vfs, name, file, flags, got);

    (void)vfs;
    if (rc == SQLITE_OK && (flags & SQLITE_OPEN_MAIN_DB) != 0) {
        watched_methods = *file->pMethods;
        real_sync = watched_methods.xSync;
        watched_methods.xSync = watched_sync;
        file->pMethods = &watched_methods;
    }
    return rc;
}

/* Makes the file a marked one with only a first page, as an import of nothing does. */
static void mark_blank(const struct vid *version)
{
    uint8_t header[HEADER_SIZE];
    sqlite3 *db;
    int fd;

    assert_int_equal(sqlite3_open(path, &db), SQLITE_OK);
    assert_int_equal(sqlite3_exec(db, "BEGIN IMMEDIATE; COMMIT", NULL, NULL, NULL), SQLITE_OK);
    sqlite3_close(db);
    fd = open(path, O_RDWR | O_CLOEXEC);
    assert_int_equal(pread(fd, header, sizeof header, 0), sizeof header);
    mark_write(header, version);
    assert_int_equal(pwrite(fd, header, sizeof header, 0), sizeof header);
    assert_int_equal(close(fd), 0);
}

static void withdraw(bool is_marked)
{
    char root[] = "/tmp/dust-placement-XXXXXX", first_path[64] = "", first_dir[64], dir[64];
    struct database first = {.path = first_path, .dir = first_dir};
    struct placement p = {.first = &first, .cluster = {{1}}, .listing = {.id = 7, .name = "x.db"}};
    sqlite3_vfs vfs;
    struct stat st;
    struct err e;

    real_vfs = sqlite3_vfs_find(NULL);
    vfs = *real_vfs;
    vfs.xOpen = watched_open;
    first.base = &vfs;
    assert_non_null(mkdtemp(root));
    snprintf(first_path, sizeof first_path, "%s/first.db", root);
    snprintf(first_dir, sizeof first_dir, "%s/first.db-dust", root);
    snprintf(path, sizeof path, "%s/x.db", root);
    assert_int_equal(mkdir(first_dir, 0700), 0);
    assert_int_equal(placement_import(&p, &e), DUST_OK);
    if (is_marked) {
        p.label.imported = (struct vid){{2}};
        snprintf(dir, sizeof dir, "%s/x.db-dust", root);
        assert_int_equal(label_save(dir, &p.label, &e), DUST_OK);
        mark_blank(&p.label.imported);
    }

    was_flushed_in_time = false;
    assert_int_equal(placement_remove(&p, false, &e), DUST_OK);
    assert_int_equal(stat(path, &st), 0);
    assert_int_equal(st.st_size, 0);
    assert_false(label_exists(path));
    assert_true(was_flushed_in_time);

    snprintf(dir, sizeof dir, "%s/first.db-dust/databases", root);
    assert_true(unlink(path) == 0 && rmdir(dir) == 0 && rmdir(first_dir) == 0 && rmdir(root) == 0);
}

static void test_a_marked_file_is_emptied_durably(void **state)
{
    (void)state;
    withdraw(true);
}

/* The process may have been killed between the truncation and the flush. */
static void test_an_empty_file_is_flushed_too(void **state)
{
    (void)state;
    withdraw(false);
}

static int die(sqlite3_vfs *vfs, const char *name, int sync)
{
    (void)vfs, (void)name, (void)sync;
    _exit(7);
}

/* The process ends when the file has lost its marker, and the journal would bring that back. */
static void drop_with_a_kill(const char *kept_as)
{
    char root[] = "/tmp/dust-placement-XXXXXX", first_path[64] = "", first_dir[64], aside[128] = "", other[144];
    sqlite3_vfs dying = *sqlite3_vfs_find(NULL);
    struct database first = {.path = first_path, .dir = first_dir, .base = sqlite3_vfs_find(NULL)};
    struct placement p = {.first = &first, .cluster = {{1}}, .listing = {.id = 7, .name = "x.db", .born = {{2}}}};
    struct err e;
    int status;

    assert_non_null(mkdtemp(root));
    snprintf(first_path, sizeof first_path, "%s/first.db", root);
    snprintf(first_dir, sizeof first_dir, "%s/first.db-dust", root);
    snprintf(path, sizeof path, "%s/x.db", root);
    snprintf(aside, sizeof aside, "%s/%s", root, kept_as);
    assert_int_equal(mkdir(first_dir, 0700), 0);
    assert_int_equal(placement_import(&p, &e), DUST_OK);
    mark_blank(&p.listing.born);
    if (fork() == 0) {
        dying.xDelete = die;
        first.base = &dying;
        _exit(placement_remove(&p, false, &e) == DUST_OK ? 0 : 1);
    }
    assert_true(wait(&status) > 0 && WEXITSTATUS(status) == 7);

    assert_int_equal(placement_remove(&p, false, &e), DUST_OK);
    snprintf(other, sizeof other, "%s-journal", aside);
    assert_int_not_equal(access(other, F_OK), 0);
    assert_int_equal(unmark_inspect(first.base, aside).kind, FILE_PLAIN);
    snprintf(other, sizeof other, "%s/databases", first_dir);
    assert_true(unlink(aside) == 0 && rmdir(other) == 0 && rmdir(first_dir) == 0 && rmdir(root) == 0);
}

static void test_a_dropped_file_is_made_plain_after_a_kill(void **state)
{
    (void)state;
    drop_with_a_kill("x.db-dropped-7");
    assert_true(data_scope_set(&(struct data_scope){"/data", "/data/first.db", "key", ""}));
    drop_with_a_kill("first.db-dust/databases/former-00000000000000000007\tx.db");
    assert_true(data_scope_set(NULL));
}

/* A power loss has kept a new database's first journal, and lost its empty file. */
static void test_a_database_with_only_a_journal_can_be_renamed(void **state)
{
    char root[] = "/tmp/dust-placement-XXXXXX", first_path[64] = "", first_dir[64], other[80];
    struct database first = {.path = first_path, .dir = first_dir, .base = sqlite3_vfs_find(NULL)};
    struct placement p = {.first = &first, .cluster = {{1}}, .listing = {.id = 7, .name = "x.db"}};
    struct err e;

    (void)state;
    assert_non_null(mkdtemp(root));
    snprintf(first_path, sizeof first_path, "%s/first.db", root);
    snprintf(first_dir, sizeof first_dir, "%s/first.db-dust", root);
    snprintf(path, sizeof path, "%s/x.db", root);
    snprintf(other, sizeof other, "%s/x.db-journal", root);
    assert_int_equal(mkdir(first_dir, 0700), 0);
    assert_int_equal(placement_import(&p, &e), DUST_OK);
    assert_int_equal(rename(path, other), 0);

    snprintf(p.listing.name, sizeof p.listing.name, "y.db");
    assert_int_equal(placement_park(&p, "x.db", &e), DUST_OK);
    assert_int_equal(placement_arrive(&p, &e), DUST_OK);
    assert_int_equal(placement_open(&p, &e), DUST_OK);
    assert_false(label_exists(path));
    assert_int_not_equal(access(other, F_OK), 0); /* SQLite would apply it to the next file of that name */
    snprintf(path, sizeof path, "%s/y.db", root);
    assert_string_equal(p.path, path);
    assert_true(label_exists(path));

    assert_int_equal(placement_remove(&p, false, &e), DUST_OK);
    assert_int_equal(unlink(path), 0);
    snprintf(other, sizeof other, "%s/databases", first_dir);
    assert_true(rmdir(other) == 0 && rmdir(first_dir) == 0 && rmdir(root) == 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_marked_file_is_emptied_durably),
        cmocka_unit_test(test_an_empty_file_is_flushed_too),
        cmocka_unit_test(test_a_dropped_file_is_made_plain_after_a_kill),
        cmocka_unit_test(test_a_database_with_only_a_journal_can_be_renamed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
