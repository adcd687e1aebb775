/* scratch: the data stays, nothing is left behind, and each failure case in scratch.h. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "vfs/util/scratch.h"

#define PIECE (SCRATCH_EXTENT_BYTES / 2)
#define POPULATE_WRITE 23

static char dir[64];
static struct scratch scratch;
static int tmpfile_error, fallocate_error, populate_error;

int __real_open64(const char *path, int flags, ...);
int __wrap_open64(const char *path, int flags, mode_t mode);
__typeof__(posix_fallocate64) __real_posix_fallocate64, __wrap_posix_fallocate64;
__typeof__(madvise) __real_madvise, __wrap_madvise;

int __wrap_open64(const char *path, int flags, mode_t mode)
{
    errno = tmpfile_error;
    return tmpfile_error != 0 && (flags & O_TMPFILE) == O_TMPFILE ? -1 : __real_open64(path, flags, mode);
}

int __wrap_posix_fallocate64(int fd, off64_t offset, off64_t len)
{
    return fallocate_error != 0 ? fallocate_error : __real_posix_fallocate64(fd, offset, len);
}

int __wrap_madvise(void *p, size_t n, int advice)
{
    errno = populate_error;
    return populate_error != 0 && advice == POPULATE_WRITE ? -1 : __real_madvise(p, n, advice);
}

static int mapped_files(void)
{
    FILE *maps = fopen("/proc/self/maps", "re");
    char line[512];
    int n = 0;

    if (maps == NULL) {
        return -1;
    }
    while (fgets(line, sizeof line, maps) != NULL) {
        n += strstr(line, dir) != NULL;
    }
    fclose(maps);
    return n;
}

static int set_up(void **state)
{
    (void)state;
    tmpfile_error = fallocate_error = populate_error = 0;
    snprintf(dir, sizeof dir, "/tmp/dust-test-scratch-XXXXXX");
    return mkdtemp(dir) == NULL;
}

/* rmdir fails if a file is left. */
static int tear_down(void **state)
{
    (void)state;
    scratch_free(&scratch);
    return mapped_files() != 0 || rmdir(dir) != 0;
}

static uint8_t *take(uint8_t mark)
{
    void *p = NULL;

    assert_int_equal(scratch_take(&scratch, dir, PIECE, &p, NULL), DUST_OK);
    ((uint8_t *)p)[0] = ((uint8_t *)p)[PIECE - 1] = mark;
    return p;
}

static void fill_two_extents(int n_files)
{
    uint8_t *pieces[3];

    for (uint8_t i = 0; i < 3; i++) {
        pieces[i] = take(i + 1);
    }
    for (uint8_t i = 0; i < 3; i++) {
        assert_true(pieces[i][0] == i + 1 && pieces[i][PIECE - 1] == i + 1);
    }
    assert_int_equal(mapped_files(), n_files);
}

static void data_stays_and_no_descriptor_does(void **state)
{
    int before = dup(2), after;

    (void)state;
    close(before);
    fill_two_extents(2);
    after = dup(2);
    close(after);
    assert_int_equal(after, before);
}

static void a_full_disk_is_an_error_and_loses_nothing(void **state)
{
    uint8_t *first = take(7);
    struct err e;
    void *p;

    (void)state;
    populate_error = EFAULT;
    assert_int_equal(scratch_take(&scratch, dir, PIECE, &p, &e), DUST_FULL);
    populate_error = EINVAL; /* an old kernel */
    take(8);
    fallocate_error = ENOSPC;
    assert_int_equal(scratch_take(&scratch, dir, PIECE, &p, &e), DUST_FULL);
    assert_non_null(strstr(e.text, dir));
    assert_non_null(strstr(e.text, "free some space"));
    fallocate_error = 0;
    take(9);
    assert_int_equal(first[0], 7);
}

static void memory_is_used_if_no_file_can_be_created(void **state)
{
    (void)state;
    tmpfile_error = EROFS;
    fill_two_extents(0);
}

static void a_named_file_is_used_without_o_tmpfile(void **state)
{
    char left_by_a_crash[128];

    (void)state;
    snprintf(left_by_a_crash, sizeof left_by_a_crash, "%s/scratch", dir);
    close(open(left_by_a_crash, O_CREAT | O_WRONLY | O_CLOEXEC, 0600));
    tmpfile_error = EOPNOTSUPP;
    fill_two_extents(2);
}

static void a_child_does_not_inherit_it(void **state)
{
    uint8_t *p = take(5);
    int status;
    pid_t pid = fork();

    (void)state;
    if (pid == 0) {
        bool lost = scratch_is_lost(&scratch) && mapped_files() == 0;
        volatile uint8_t *own = mmap(p, 1, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0);

        scratch_free(&scratch);
        _exit(lost && own[0] == 0 ? 0 : 1);
    }
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_int_equal(status, 0);
    assert_false(scratch_is_lost(&scratch));
    assert_int_equal(p[0], 5);
}

static void an_extent_goes_with_its_last_piece(void **state)
{
    uint8_t *first = take(1), *second = take(2), *third = take(3);

    (void)state;
    scratch_give_back(&scratch, first);
    assert_true(mapped_files() == 2 && second[0] == 2);
    scratch_give_back(&scratch, second);
    while (mapped_files() != 1) { /* another thread unmaps it */
        sched_yield();
    }
    assert_int_equal(third[PIECE - 1], 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(data_stays_and_no_descriptor_does, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_full_disk_is_an_error_and_loses_nothing, set_up, tear_down),
        cmocka_unit_test_setup_teardown(memory_is_used_if_no_file_can_be_created, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_named_file_is_used_without_o_tmpfile, set_up, tear_down),
        cmocka_unit_test_setup_teardown(an_extent_goes_with_its_last_piece, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_child_does_not_inherit_it, set_up, tear_down),
    };

    return cmocka_run_group_tests_name("scratch", tests, NULL, NULL);
}
