/* dropped_files: which copies of deleted databases expire, and when. */
#undef NDEBUG
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/run/dropped_files.h"

#define HOUR_S ((time_t)3600)

static const struct {
    const char *name;
    bool is_database, expires;
} files[] = {
    {"a.db-dropped-7", true, true},
    {"sub/b-dropped-10.2", true, true},
    {"first.db-dropped-0", true, false},
    {"first.db-dropped-0.2", true, false},
    {"upload-dropped-3", false, false},
    {"c.db-dropped-4.bak", true, false},
    {"c.db-dropped-", true, false},
    {"c.db", true, false},
    {".set-aside-dust/d-dropped-5", true, false},
};
#define N_FILES (sizeof files / sizeof files[0])

/* Its last commit is long ago. */
static void create(const char *name, bool is_database)
{
    int fd = open(name, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

    assert_int_equal(write(fd, is_database ? "SQLite format 3" : "Something else.", 16), 16);
    close(fd);
    assert_int_equal(utimensat(AT_FDCWD, name, (struct timespec[]){{.tv_sec = 1}, {.tv_sec = 1}}, 0), 0);
}

static void only_dusts_copies_expire_a_day_after_the_drop(void **state)
{
    char directory[] = "/tmp/dust-test-dropped-XXXXXX";

    (void)state;
    assert_non_null(mkdtemp(directory));
    assert_int_equal(chdir(directory), 0);
    assert_int_equal(mkdir("sub", 0700), 0);
    assert_int_equal(mkdir(".set-aside-dust", 0700), 0);
    for (size_t i = 0; i < N_FILES; i++) {
        create(files[i].name, files[i].is_database);
    }

    dropped_files_expire(directory);
    dropped_files_expire_at(directory, time(NULL) + 23 * HOUR_S);
    for (size_t i = 0; i < N_FILES; i++) {
        assert_int_equal(access(files[i].name, F_OK), 0);
    }

    dropped_files_expire_at(directory, time(NULL) + 25 * HOUR_S);
    for (size_t i = 0; i < N_FILES; i++) {
        assert_int_equal(unlink(files[i].name), files[i].expires ? -1 : 0);
    }
    assert_int_equal(rmdir("sub"), 0);
    assert_int_equal(rmdir(".set-aside-dust"), 0);
    assert_int_equal(rmdir(directory), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(only_dusts_copies_expire_a_day_after_the_drop)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
