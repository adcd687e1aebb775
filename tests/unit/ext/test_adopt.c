/* adoption: a connection that is open is taken over, and SQLite has no memory for it: dust_start() fails, or not, and the
 * program goes on. Each try is a process of its own. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <sqlite3.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "ext/dust.h"

#define LAST 12 /* allocations: those of the adoption */

static sqlite3_mem_methods real;
static __thread long left = -1; /* until there is no memory, once; -1: there always is */
static __thread long taken;

static bool none(void)
{
    taken++;
    return left >= 0 && left-- == 0;
}

static void *take(int n)
{
    return none() ? NULL : real.xMalloc(n);
}

static void *take_more(void *p, int n)
{
    return none() ? NULL : real.xRealloc(p, n);
}

/* A child's: start on a new database, with no memory for allocation n. Gives how many there were, or -1. */
static long start(const char *folder, long n)
{
    sqlite3_mem_methods methods;
    char path[100];
    sqlite3 *db;
    long all;

    sqlite3_config(SQLITE_CONFIG_GETMALLOC, &real);
    methods = real;
    methods.xMalloc = take;
    methods.xRealloc = take_more;
    sqlite3_config(SQLITE_CONFIG_MALLOC, &methods);
    sqlite3_config(SQLITE_CONFIG_LOOKASIDE, 0, 0);
    sqlite3_auto_extension((void (*)(void))sqlite3_dust_init);
    snprintf(path, sizeof path, "%s/%ld.db", folder, n);
    /* In UTF-16, what SQLite says has to be converted. */
    if (sqlite3_open(path, &db) != SQLITE_OK ||
        sqlite3_exec(db, "PRAGMA encoding = 'UTF-16'; CREATE TABLE t(x)", NULL, NULL, NULL) != SQLITE_OK) {
        return -1;
    }
    taken = 0;
    left = n;
    sqlite3_exec(db, "SELECT dust_start('127.0.0.1:0')", NULL, NULL, NULL);
    all = taken;
    left = -1;
    return sqlite3_exec(db, "SELECT count(*) FROM t", NULL, NULL, NULL) == SQLITE_OK ? all : -1;
}

static long in_a_child(const char *folder, long n)
{
    int status, ends[2];
    long all = -1;
    pid_t pid;

    assert_int_equal(pipe(ends), 0);
    pid = fork();
    if (pid == 0) {
        all = start(folder, n);
        _exit(write(ends[1], &all, sizeof all) != sizeof all);
    }
    close(ends[1]);
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_int_equal(status, 0);
    assert_int_equal(read(ends[0], &all, sizeof all), sizeof all);
    close(ends[0]);
    return all;
}

static void test_no_memory(void **state)
{
    char folder[] = "/tmp/dust-test-adopt-XXXXXX", command[64];
    long all;

    (void)state;
    assert_non_null(mkdtemp(folder));
    setenv("DUST_CONFIG_DIR", folder, 1);
    all = in_a_child(folder, -1);
    assert_true(all > LAST);
    for (long n = all - LAST; n < all; n++) {
        assert_true(in_a_child(folder, n) > 0);
    }
    snprintf(command, sizeof command, "rm -r %s", folder);
    assert_int_equal(system(command), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_no_memory),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
