/* expiry: what retention deletes, and in which order, on a target in memory. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "tests/unit/tools/fake_clock.h"
#include "tools/dust/archive/core/retention.h"
#include "tools/dust/archive/format/manifest.h"
#include "tools/dust/archive/upload/expiry.h"

#define DAY_MS ((uint64_t)86400000)
#define DAY_US(day) ((20000 + (uint64_t)(day)) * DAY_MS * 1000)
#define OBJECTS_MAX 128

/* In the order of their names. */
static struct object {
    struct name name;
    struct buffer data;
} objects[OBJECTS_MAX];
static size_t n_objects, n_removed, pause_after;
static struct name first_removed;
static bool is_full, is_logged, had_oldest;
static struct archive archive;
static struct expiry expiry;

static size_t place_of(const char *name)
{
    size_t i = 0;

    while (i < n_objects && strcmp(objects[i].name.text, name) < 0) {
        i++;
    }
    return i;
}

static bool exists(const char *name)
{
    return place_of(name) < n_objects && strcmp(objects[place_of(name)].name.text, name) == 0;
}

static bool has(struct name name)
{
    return exists(name.text);
}

static void lose(const char *name)
{
    size_t i = place_of(name);

    if (exists(name)) {
        buffer_free(&objects[i].data);
        memmove(objects + i, objects + i + 1, (--n_objects - i) * sizeof *objects);
    }
}

static int memory_get(struct target *t, const char *name, size_t limit, struct buffer *out, struct err *e)
{
    const struct buffer *data = &objects[place_of(name)].data;

    (void)t;
    if (!exists(name)) {
        return err_set(e, DUST_NOTFOUND, "%s is missing", name);
    }
    out->len = 0;
    assert_true(buffer_append(out, data->data, data->len < limit ? data->len : limit));
    return DUST_OK;
}

static int memory_put(struct target *t, const char *name, const struct buffer *data, enum put_mode mode, struct err *e)
{
    size_t i = place_of(name);

    (void)t;
    (void)mode;
    if (is_full) {
        return err_set(e, DUST_FULL, "full");
    }
    lose(name);
    assert_true(n_objects + 1 < OBJECTS_MAX);
    memmove(objects + i + 1, objects + i, (n_objects++ - i) * sizeof *objects);
    objects[i] = (struct object){.data = {.data = NULL}};
    snprintf(objects[i].name.text, sizeof objects[i].name.text, "%s", name);
    assert_true(buffer_append(&objects[i].data, data->data, data->len));
    return DUST_OK;
}

static int memory_remove(struct target *t, const char *name, struct err *e)
{
    (void)t;
    (void)e;
    assert_true(is_logged);
    if (n_removed++ == 0) {
        snprintf(first_removed.text, sizeof first_removed.text, "%s", name);
        had_oldest = exists("0001/oldest");
    }
    lose(name);
    is_full = false;
    return DUST_OK;
}

static int memory_list(
    struct target *t, const char *folder, const char *after, listed_fn listed, void *ctx, struct err *e)
{
    size_t n = strlen(folder);

    (void)t;
    (void)e;
    for (size_t i = 0; i < n_objects; i++) {
        const char *name = objects[i].name.text;
        char top[sizeof "0001"];

        snprintf(top, sizeof top, "%.4s", name);
        if (n == 0) {
            listed(ctx, top, SIZE_UNLISTED);
        } else if (strncmp(name, folder, n) == 0 && name[n] == '/' && strcmp(name + n + 1, after) > 0 &&
                   !listed(ctx, name + n + 1, SIZE_UNLISTED)) {
            break;
        }
    }
    return DUST_OK;
}

static bool must_pause(void *ctx)
{
    (void)ctx;
    return n_removed >= pause_after;
}

static void note_line(void *ctx, const char *text)
{
    (void)ctx;
    is_logged = strstr(text, "deleting") != NULL;
}

static int set_up(void **state)
{
    static const struct target_methods methods = {
        .get = memory_get, .put = memory_put, .remove = memory_remove, .list = memory_list};
    static struct target target = {.methods = &methods};
    static const struct keys no_keys;

    (void)state;
    archive = (struct archive){.target = &target, .generation = {.number = 1}};
    codec_init(&archive.codec, &no_keys);
    expiry = (struct expiry){.must_pause = must_pause, .log = note_line};
    n_removed = 0;
    pause_after = SIZE_MAX;
    is_full = is_logged = false;
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    while (n_objects != 0) {
        buffer_free(&objects[--n_objects].data);
    }
    archive.target = NULL;
    archive_close(&archive);
    return 0;
}

static void put(struct name name, struct header h, const struct buffer *body)
{
    struct err e;

    assert_int_equal(archive_put(&archive, name, &h, body, PUT_REPLACE, &e), DUST_OK);
}

static struct snapshot_id id_of(unsigned day)
{
    return (struct snapshot_id){10 * (uint64_t)day, DAY_US(day), 1};
}

static struct name snapshot_of(unsigned day)
{
    struct snapshot_id id = id_of(day);

    return name_of_snapshot(archive.generation.number, &id);
}

static struct name piece_of(unsigned day)
{
    struct snapshot_id id = id_of(day);

    return name_of_piece(archive.generation.number, &id, 0);
}

/* Each day has a snapshot of one piece at the index 10 * day, and a log object that begins five entries before that. */
static void archive_days(unsigned first, unsigned last)
{
    for (unsigned day = first; day <= last; day++) {
        struct header h = {.kind = OBJECT_SNAPSHOT, .to.at.index = id_of(day).index, .page_size = 4096, .n_pages = 1};

        put(snapshot_of(day), h, NULL);
        put(piece_of(day), h, NULL);
        put(name_of_log(archive.generation.number, id_of(day).index - 5), h, NULL);
    }
    fake_wall_ms = DAY_US(last) / 1000;
}

/* With a retention of 7 days. */
static int expire(void)
{
    struct snapshot_list snapshots = {.at = NULL};
    struct ages ages = {.has_newest = false};
    struct expiry_limits limits = {.ages = &ages,
        .snapshots = &snapshots,
        .keep_ms = 7 * DAY_MS,
        .last_generation = archive.generation.number - 1};
    struct err e;
    int rv;

    assert_int_equal(archive_list_snapshots(&archive, &snapshots, &e), DUST_OK);
    ages_note_newest(&ages, &snapshots.at[snapshots.n - 1].id, false);
    assert_int_equal(ages_find_base(&ages, &snapshots, limits.keep_ms, &limits.base, &e), DUST_OK);
    rv = expiry_run(&expiry, &archive, &limits, &e);
    snapshot_list_free(&snapshots);
    return rv;
}

static void assert_kept_from(unsigned base, unsigned last)
{
    for (unsigned day = 1; day <= last; day++) {
        assert_int_equal(has(snapshot_of(day)), day >= base);
        assert_int_equal(has(piece_of(day)), day >= base);
        assert_int_equal(has(name_of_log(1, id_of(day).index - 5)), day >= base);
    }
}

static void test_only_what_precedes_the_base_goes(void **state)
{
    (void)state;
    archive_days(1, 8);
    assert_int_equal(expire(), DUST_OK);
    assert_int_equal(n_removed, 0);
    archive_days(9, 10);
    assert_int_equal(expire(), DUST_OK);
    assert_kept_from(3, 10);
    assert_true(had_oldest);
    assert_string_equal(first_removed.text, snapshot_of(1).text);
}

static void test_an_incomplete_base_stops_all_deletions(void **state)
{
    (void)state;
    archive_days(1, 10);
    lose(piece_of(3).text);
    assert_int_equal(expire(), DUST_CORRUPT);
    assert_int_equal(n_removed, 0);
    assert_false(exists("0001/oldest"));
}

static void test_an_old_piece_stays_while_a_later_snapshot_uses_it(void **state)
{
    struct copy copy = {.name = "app.db", .page_size = 4096, .n_pages = 1, .home = id_of(1)};
    struct buffer body = {.data = NULL};

    (void)state;
    archive_days(1, 10);
    assert_true(manifest_encode(&(struct manifest){.copies = &copy, .n = 1}, &body));
    put(snapshot_of(5), (struct header){.kind = OBJECT_MANIFEST, .to.at = {.index = 50, .is_shared = true}}, &body);
    buffer_free(&body);
    assert_int_equal(expire(), DUST_OK);
    assert_true(has(piece_of(1)));
    assert_false(has(snapshot_of(1)));
    assert_false(has(piece_of(2)));
}

static void test_objects_with_foreign_names_stay(void **state)
{
    static const char *const names[] = {"log/1", "log/00000000000000000001.bak", "snapshots/1-2-3", "pages/notes"};

    (void)state;
    archive_days(1, 10);
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        put(name_in_generation(1, names[i]), (struct header){.kind = OBJECT_LOG}, NULL);
    }
    assert_int_equal(expire(), DUST_OK);
    assert_int_equal(n_removed, 6);
    assert_kept_from(3, 10);
}

static void test_an_interrupted_run_is_continued(void **state)
{
    (void)state;
    archive_days(1, 10);
    for (pause_after = 1; pause_after <= 6; pause_after++) {
        assert_int_equal(expire(), DUST_OK);
        assert_int_equal(n_removed, pause_after);
        assert_true(!has(snapshot_of(2)) || (has(piece_of(2)) && has(name_of_log(1, 15))));
    }
    assert_kept_from(3, 10);
}

static void test_a_full_target_gets_its_marker_afterwards(void **state)
{
    struct header oldest;

    (void)state;
    archive_days(1, 10);
    is_full = true;
    assert_int_equal(expire(), DUST_OK);
    assert_kept_from(3, 10);
    assert_int_equal(archive_get(&archive, name_in_generation(1, "oldest"), &oldest, NULL, NULL), DUST_OK);
    assert_int_equal(oldest.to.at.index, 30);
}

/* The first generation is last heard of on day 2, when the second begins. */
static void assert_predecessor_goes_on(unsigned day, uint64_t its_keep_ms)
{
    put(name_of_cluster(1), (struct header){.kind = OBJECT_CLUSTER, .written_us = DAY_US(1)}, NULL);
    archive_days(1, 2);
    assert_int_equal(retention_put(&archive, 1, its_keep_ms, false, NULL), DUST_OK);
    archive.generation = (struct generation){.number = 2, .created_us = DAY_US(2), .earlier = 1};
    archive_days(2, day - 1);
    assert_int_equal(expire(), DUST_OK);
    assert_true(has(name_of_cluster(1)) && has(name_of_log(1, 5)));
    archive_days(day, day);
    assert_int_equal(expire(), DUST_OK);
    for (size_t i = 0; i < n_objects; i++) {
        assert_memory_equal(objects[i].name.text, "0002/", 5);
    }
    assert_true(has(snapshot_of(day - 7)));
}

static void test_a_generation_stays_for_its_successors_retention(void **state)
{
    (void)state;
    assert_predecessor_goes_on(9, DAY_MS);
    assert_string_equal(first_removed.text, "clusters/0001");
}

static void test_a_generation_stays_for_its_own_retention(void **state)
{
    (void)state;
    assert_predecessor_goes_on(22, 20 * DAY_MS);
}

static void test_so_does_one_that_has_lost_its_object_in_clusters(void **state)
{
    (void)state;
    archive_days(1, 2);
    put(name_in_generation(1, "latest"), (struct header){.kind = OBJECT_LATEST}, NULL);
    assert_int_equal(retention_put(&archive, 1, 20 * DAY_MS, false, NULL), DUST_OK);
    archive.generation = (struct generation){.number = 3, .created_us = DAY_US(2)};
    archive_days(2, 21);
    assert_int_equal(expire(), DUST_OK);
    assert_true(has(name_of_log(1, 5)));
    archive_days(22, 22);
    assert_int_equal(expire(), DUST_OK);
    assert_memory_equal(objects[0].name.text, "0003/", 5);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_only_what_precedes_the_base_goes, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_an_incomplete_base_stops_all_deletions, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_an_old_piece_stays_while_a_later_snapshot_uses_it, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_objects_with_foreign_names_stay, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_an_interrupted_run_is_continued, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_full_target_gets_its_marker_afterwards, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_generation_stays_for_its_successors_retention, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_generation_stays_for_its_own_retention, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_so_does_one_that_has_lost_its_object_in_clusters, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
