/* path_kind: one directory, and what each path in it is under --data, under --db '*.db', and for a member of an earlier release. */
#undef NDEBUG
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <fnmatch.h>
#include <ftw.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "vfs/paths/path_kind.h"

#define LETTERS "FDJO" /* in the order of enum path_kind: file, database, journal, dust's own */

enum column { WITH_DATA, WITH_PATTERN, BEFORE_RECORDS };

static const struct {
    const char *name, *kinds;
} table[] = {
    {".member-dust/member", "OOO"},
    {"app.db-dust/database", "OOO"},
    {"app.db", "DDD"},
    {"app.db-journal", "JJJ"},
    {"app.db-wal", "JJJ"},
    {"app.db-shm", "JJJ"},
    {"app.db-mj0A1B2C93D", "JJJ"},
    {"app.db-mjolnir.png", "FFF"},
    {"app.db-dust.old/member", "OOO"},
    {"app.db-dust.txt", "FFF"},
    {"app.db-replaced", "OOO"},
    {"app.db-replaced-wal", "OOO"},
    {"app.db.2-replaced", "FOO"},
    {"app.db-replaced-rows.csv", "FFF"},
    {"app.db-restoring.partial", "OOO"},
    {"app.db-dropped-2026", "FOO"},
    {"gone.db-dropped-7", "OOO"},
    {".member-dropped-7.2", "OOO"},
    {".dust.app.files-dropped-0.1", "OOO"},
    {".member-databases-restoring/a.db", "OOO"},
    {".deleted-dust/1/a.db", "OOO"},
    {".set-aside-dust/1/a.db", "OOO"},
    {"upload.db", "FDF"},
    {"upload.db-wal", "FJF"},
    {"orders-dropped-2026", "FFO"},
    {"sales-dropped-2026-dust/database", "OOO"},
    {"sales-dropped-2026", "DDD"},
    {"sales-dropped-2026-journal", "JJJ"},
    {"price-dropped-2024.txt", "FFF"},
    {"parts-replaced", "FFF"},
    {"car-restoring", "FFF"},
    {"my-journal", "FFF"},
    {"travel-journal/photo", "FFF"},
    {"star-dust/photo", "FFF"},
    {"star-dust/a.db-dust/database", "OOO"},
    {"star-dust/a.db", "DDD"},
};
#define ROWS (sizeof table / sizeof table[0])

static char top[] = "/tmp/dust-test-path-kind-XXXXXX";

static char *path_of(const char *name, char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, "%s/%s", top, name);
    return out;
}

static int set_up(void **state)
{
    char path[PATH_MAX];

    (void)state;
    assert_non_null(mkdtemp(top));
    for (size_t i = 0; i < ROWS; i++) {
        FILE *file;

        for (char *slash = path_of(table[i].name, path); (slash = strchr(slash + 1, '/')) != NULL; *slash = '/') {
            *slash = '\0';
            mkdir(path, 0700);
        }
        file = fopen(path, "we");
        if (file == NULL) {
            return -1;
        }
        fwrite("SQLite format 3", 1, sizeof "SQLite format 3", file);
        fclose(file);
    }
    return 0;
}

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *at)
{
    (void)st, (void)type, (void)at;
    return remove(path);
}

static int tear_down(void **state)
{
    (void)state;
    return nftw(top, remove_one, 8, FTW_DEPTH | FTW_PHYS);
}

static bool matches_pattern(void *ctx, const char *path, bool may_be_missing)
{
    (void)ctx, (void)may_be_missing;
    return fnmatch("*.db", path, 0) == 0;
}

static void check_column(enum column column, struct path_rules rules)
{
    char path[PATH_MAX];

    for (size_t i = 0; i < ROWS; i++) {
        char found = LETTERS[path_kind_of(path_of(table[i].name, path), &rules)];

        if (found != table[i].kinds[column]) {
            fail_msg("%s is %c in column %d", table[i].name, found, column);
        }
    }
}

static void with_a_pattern(void **state)
{
    (void)state;
    check_column(WITH_PATTERN, (struct path_rules){.is_expected = matches_pattern});
}

static void with_data(void **state)
{
    char member[PATH_MAX], copy[PATH_MAX];
    const struct path_rules rules = {.member = path_of(".member", member), .skipped = strlen(top)};

    (void)state;
    check_column(BEFORE_RECORDS, rules);
    path_record_copy(member, path_of("gone.db-dropped-7", copy));
    path_record_copy(member, path_of("app.db-replaced", copy));
    path_records_complete(member);
    check_column(WITH_DATA, rules);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(with_a_pattern), cmocka_unit_test(with_data)};

    return cmocka_run_group_tests(tests, set_up, tear_down);
}
