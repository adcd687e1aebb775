/* findings: each rule, at its limit. tests/run/test_remedies.py has real clusters. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "raft/identity/start_record.h"
#include "raft/identity/start_values.h"
#include "tools/dust/doctor/findings/findings.h"

struct fact {
    enum fact_table table;
    size_t row;
    const char *column, *value;
};

/* clang-format off */
#define S(column, value) {FACTS_STATUS, 0, column, value}
#define M(row, column, value) {FACTS_MEMBERS, row, column, value}
#define H(row, column, value) {FACTS_HEALTH, row, column, value}
#define A(column, value) {FACTS_ARCHIVES, 0, column, value}
#define VOTER(row, id) M(row, "id", id), M(row, "address", "db" id ":4001"), M(row, "role", "voter"), \
    M(row, "state", "up"), M(row, "version", "0.3.0"), H(row, "id", id)
#define R(row, column, value) {FACTS_REPORTS, row, column, value}
#define T(row, column, value) {FACTS_STARTS, row, column, value}
#define P(column, value) {FACTS_PROGRAMS, 0, column, value}
#define RUN(row, id, state) R(row, "id", id), R(row, "is_current", "1"), R(row, "condition", "sound"), \
    R(row, "keys", "none"), T(row, "member", id), T(row, "kind", "lock"), T(row, "name", "app"), \
    T(row, "state", state), T(row, "rehearsal", "passed"), T(row, "path", "/d"), T(row, "home", "/d"), \
    T(row, "db", "a.db\n"), T(row, "program", " -- s" id)
#define APP RUN(0, "1", "running"), RUN(1, "2", "ready"), RUN(2, "3", "ready"), {FACTS_LOCKS, 0, "name", "app"}, \
    {FACTS_LOCKS, 0, "member", "1"}
#define WITNESS T(2, "kind", NULL)
#define END {FACT_TABLES, 0, NULL, NULL}
/* clang-format on */

static const struct fact healthy[] = {S("id", "1"), S("address", "db1:4001"), S("key", "none"), S("role", "leader"),
    S("leader_id", "1"), S("caught_up", "1"), VOTER(0, "1"), VOTER(1, "2"), VOTER(2, "3"), M(0, "is_self", "1"),
    M(0, "is_leader", "1"), A("target", "file:///a b"), A("state", "uploading"), H(1, "archive_lag_ms", "0"),
    H(2, "archive_lag_ms", "0"), END};

static const char *value(void *changes, enum fact_table table, size_t row, const char *column)
{
    const struct fact *lists[] = {changes, healthy};

    for (int i = 0; i < 2; i++) {
        for (const struct fact *f = lists[i]; f->column != NULL; f++) {
            if (f->table == table && f->row == row && strcmp(f->column, column) == 0) {
                return f->value;
            }
        }
    }
    return NULL;
}

/* "level check member: command", for each finding. */
static const char *summary(const char *path, struct fact *changes)
{
    static char text[1000];
    struct findings found = {.n = 0};

    findings_examine(&(struct facts){.path = path, .first = "/none/a.db", .value = value, .tables = changes}, &found);
    text[0] = '\0';
    for (size_t i = 0; i < found.n; i++) {
        const struct finding *f = &found.list[i];

        snprintf(text + strlen(text), sizeof text - strlen(text), "%s%s %s %d: %s", i != 0 ? "; " : "",
            finding_level_name(f->level), finding_check_name(f->check), (int)f->member, f->command);
    }
    findings_free(&found);
    return text;
}

#define EXPECT(expected, ...) assert_string_equal(summary("a.db", (struct fact[]){__VA_ARGS__, END}), expected)

static void test_this_member(void **state)
{
    (void)state;
    EXPECT("", END);
    EXPECT("critical offline 1: dust status a.db", S("role", "recovering"), S("leader_id", "0"));
    EXPECT("critical no_leader 0: dust serve a.db", S("leader_id", "0"), M(1, "state", "unknown"));
    EXPECT("critical no_leader 0: dust status a.db", S("leader_id", "0"),
        S("last_error", "ignored a message encrypted with the key 2045c8, which this member does not have"));
    EXPECT("warning catching_up 1: dust ready a.db", S("caught_up", "0"));
    assert_string_equal(summary("it's \xc3\xa9.db", (struct fact[]){S("caught_up", "0"), END}),
        "warning catching_up 1: dust ready 'it'\\''s \xc3\xa9.db'");
}

static void test_voters(void **state)
{
    (void)state;
    EXPECT("warning voters 0: dust serve a.db --bind HOST:PORT --join db1:4001", M(2, "id", NULL));
    EXPECT("warning voters 0: dust promote 3 a.db", M(2, "role", "standby"));
    EXPECT("advice voters 0: dust serve a.db --bind HOST:PORT --join db1:4001 --keyfile FILE", M(1, "id", NULL),
        S("key", "abcdef"));
    EXPECT("advice voters 0: dust demote 4 --role spare a.db", VOTER(3, "4"));
    EXPECT("warning member_down 3: dust serve a.db", M(2, "state", "down"), H(2, "is_slow", "1"));
    EXPECT("critical member_down 2: dust serve a.db; critical member_down 3: dust serve a.db", M(1, "state", "down"),
        M(2, "state", "down"));
}

#define COMPARE "dust sql 'SELECT id, flush_ms, lag FROM dust_health JOIN dust_members USING (id)' a.db"

static void test_speed(void **state)
{
    (void)state;
    EXPECT("", H(1, "flush_ms", "999"), M(1, "lag", "9999"));
    EXPECT("warning member_slow 2: " COMPARE, H(1, "flush_ms", "1000"));
    EXPECT("warning member_slow 2: " COMPARE, M(1, "lag", "10000"));
    EXPECT("warning member_slow 1: dust transfer 3 a.db; warning member_slow 2: " COMPARE, H(0, "is_slow", "1"),
        H(1, "is_slow", "1"));
    EXPECT("warning member_slow 2: dust demote 2 a.db", H(1, "is_slow", "1"), VOTER(3, "4"), VOTER(4, "5"));
}

static void test_disks(void **state)
{
    (void)state;
    EXPECT("", H(1, "disk_bytes", "1000000000"), H(1, "disk_free_bytes", "100000000"));
    EXPECT("", H(1, "disk_bytes", "9000000000000"), H(1, "disk_free_bytes", "90000000000"));
    EXPECT("warning disk 2: df -h /none", H(1, "disk_bytes", "1000000000"), H(1, "disk_free_bytes", "99999999"));
    EXPECT("critical disk 2: df -h /none; warning catching_up 1: dust ready a.db", H(1, "disk_bytes", "1000000000"),
        H(1, "disk_free_bytes", "0"), S("caught_up", "0"));
}

static void test_clocks(void **state)
{
    (void)state;
    EXPECT("", H(1, "clock_offset_ms", "1999"), H(2, "clock_offset_ms", "-1999"));
    EXPECT("warning clock 3: sudo timedatectl set-ntp true", H(2, "clock_offset_ms", "-2000"));
    EXPECT("warning clock 1: sudo timedatectl set-ntp true", H(1, "clock_offset_ms", "60000"),
        H(2, "clock_offset_ms", "60010"));
    EXPECT("warning clock 2: sudo timedatectl set-ntp true", H(1, "clock_offset_ms", "60000"), H(2, "id", NULL));
}

static void test_versions_and_the_write_lock(void **state)
{
    (void)state;
    EXPECT("", M(1, "version", NULL), S("turn_age_ms", "4999"), H(1, "write_lock_ms", "4999"));
    EXPECT("warning versions 2: dust serve a.db", M(0, "version", "0.10.0"), M(1, "version", "0.2.0"));
    EXPECT("warning write_lock 1: kill 77", S("turn_age_ms", "5000"), S("turn_process", "77"));
    EXPECT("warning write_lock 1: dust doctor a.db", S("turn_age_ms", "5000"), S("turn_process", "0"));
    EXPECT("warning write_lock 2: dust doctor a.db", H(1, "write_lock_ms", "5000"));
}

static void test_archives(void **state)
{
    (void)state;
    EXPECT("advice no_archive 0: dust archive a.db --archive s3://BUCKET/PREFIX", A("target", NULL),
        H(1, "archive_lag_ms", NULL), H(2, "archive_lag_ms", NULL));
    EXPECT("warning one_archiver 1: dust archive a.db --archive 'file:///a b'", H(1, "archive_lag_ms", NULL),
        H(2, "archive_lag_ms", NULL));
    EXPECT("", H(1, "archive_lag_ms", NULL), H(2, "id", NULL));
    EXPECT("", A("target", NULL), H(1, "archive_lag_ms", "60000"));
    EXPECT("warning archive_behind 2: dust doctor a.db", H(1, "archive_lag_ms", "60001"));
    EXPECT(
        "warning archive_behind 1: dust backup backup.db a.db", A("lag_ms", "60001"), H(0, "archive_lag_ms", "60001"));
    EXPECT("warning archive_starting 1: dust backup backup.db a.db", A("state", "starting"));
    EXPECT("critical archive_failing 1: dust backup backup.db a.db", A("state", "refused"));
    EXPECT("critical archive_failing 1: dust archive a.db --archive 'file:///a b'", A("state", "stopped"));
}

#define F(row, column, value) ((struct fact){FACTS_FEEDS, row, column, value})
#define FEED(row, member, kind, state) F(row, "member", member), F(row, "kind", kind), F(row, "state", state)

static void test_feeds_and_the_webhook(void **state)
{
    (void)state;
    assert_string_equal(summary("a.db", (struct fact[]){FEED(0, "2", "webhook", "working"), F(0, "lag_s", "9"),
                                            FEED(1, "3", "webhook", "stopped"), FEED(2, "2", "feed", "working"),
                                            F(2, "lag_s", "29"), END}),
        "");
    assert_string_equal(summary("a.db", (struct fact[]){FEED(0, "2", "webhook", "standby"), F(0, "lag_s", "10"), END}),
        "warning webhook_behind 0: dust sql 'SELECT * FROM dust_feeds' a.db");
    assert_string_equal(
        summary("a.db", (struct fact[]){FEED(0, "2", "webhook", "working"), F(0, "loss_age_s", "600"), END}),
        "advice webhook_loss 2: dust changes a.db");
    assert_string_equal(summary("a.db", (struct fact[]){FEED(0, "2", "feed", "working"), F(0, "lag_s", "30"), END}),
        "warning feed_behind 2: dust sql 'SELECT * FROM dust_feeds' a.db");
    assert_string_equal(summary("a.db", (struct fact[]){FEED(0, "3", "feed", "failing"), F(0, "problem", "full"), END}),
        "warning feed_failing 3: dust changes a.db --follow");
}

static void test_failover(void **state)
{
    (void)state;
    EXPECT("", APP);
    EXPECT("", WITNESS, APP);
    EXPECT("advice not_rehearsed 3: dust transfer --lock app 3 a.db", T(2, "rehearsal", ""), APP);
    EXPECT("warning no_standby 2: dust doctor /d", T(1, "state", "alive"), WITNESS, APP);
    EXPECT("warning catching_up 2: dust ready /d; warning no_standby 2: dust doctor /d",
        R(1, "condition", "catching up"), WITNESS, APP);
    EXPECT("warning no_standby 2: dust run -- s2; warning program_stopped 2: dust run -- s2", T(1, "state", "stopped"),
        WITNESS, APP);
    EXPECT("warning no_standby 2: dust promote 2 a.db; advice voters 0: dust promote 2 a.db", M(1, "role", "standby"),
        M(2, "role", "standby"), APP);
    EXPECT("critical program_not_running 2: dust doctor /d", T(0, "state", "waiting"), APP);
    EXPECT("warning member_down 3: dust doctor /d", R(2, "condition", "disk full"), APP);
}

static void test_a_standby_whose_records_are_not_current(void **state)
{
    (void)state;
    EXPECT("warning no_standby 2: dust doctor /d", R(1, "is_current", "0"), P("member", "2"), P("state", "waiting"),
        WITNESS, APP);
}

static void test_flags(void **state)
{
    (void)state;
    EXPECT("warning flags_differ 1: dust run --db /d/a.db --lock app -- s1", T(0, "db", "b.db\n"), APP);
    EXPECT(
        "warning flags_differ 3: dust run --db /d/a.db --lock app -- s3", T(2, "kind", "run"), T(2, "name", ""), APP);
    EXPECT("warning flags_differ 3: dust run --db /d/a.db --lock app --files /d/../up -- s3",
        T(0, "files", "./../up\n"), T(1, "files", "./../up\n"), APP);
    EXPECT("", T(1, "db", "b.db\n"), M(1, "address", "db1:4002"), WITNESS, APP);
}

/* clang-format off */
#define DATA(row) T(row, "db", ""), T(row, "selection", " --data /d"), T(row, "files", "./\n")
/* clang-format on */

static void test_flags_with_data(void **state)
{
    (void)state;
    EXPECT("", DATA(0), DATA(1), DATA(2), APP);
    EXPECT("warning flags_differ 3: dust run --lock app --data /d -- s3", DATA(0), DATA(1), APP);
    EXPECT("warning flags_differ 3: dust run --lock app --data /d --files /d/../up -- s3",
        T(0, "files", "./\n./../up\n"), T(1, "files", "./\n./../up\n"), DATA(0), DATA(1), DATA(2), APP);
}

static void test_a_record_that_is_cut_short(void **state)
{
    static struct start_records all;
    struct start_record record = {{[START_PROGRAM] = "last"}};

    (void)state;
    assert_true(start_records_add(&all, &record));
    assert_true(start_records_next(&all, &(size_t){0}, &record));
    assert_string_equal(record.field[START_PROGRAM], "last");
    while (all.size != 0) {
        all.size--;
        assert_false(start_records_next(&all, &(size_t){0}, &record));
    }
}

static void test_named_values(void **state)
{
    static char values[START_VALUES_SIZE], large[START_VALUES_SIZE];
    char text[32];

    (void)state;
    assert_true(start_values_set(values, "a", "\"b\":\"1\n\\"));
    assert_true(start_values_set_number(values, "b", -7));
    assert_string_equal(start_value(values, "a", text, sizeof text), "\"b\":\"1\n\\");
    assert_int_equal(start_number(values, "b"), -7);
    assert_true(start_values_set(values, "a", "x"));
    memset(large, 'x', sizeof large - 1);
    assert_false(start_values_set(values, "b", large));
    assert_string_equal(values, "{\"a\":\"x\",\"b\":\"-7\"}");
    assert_true(start_values_set(values, "a", NULL));
    assert_string_equal(values, "{\"b\":\"-7\"}");
    assert_true(start_values_set_number(values, "b", 0));
    assert_string_equal(values, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_feeds_and_the_webhook),
        cmocka_unit_test(test_this_member),
        cmocka_unit_test(test_voters),
        cmocka_unit_test(test_failover),
        cmocka_unit_test(test_a_standby_whose_records_are_not_current),
        cmocka_unit_test(test_flags),
        cmocka_unit_test(test_flags_with_data),
        cmocka_unit_test(test_a_record_that_is_cut_short),
        cmocka_unit_test(test_named_values),
        cmocka_unit_test(test_speed),
        cmocka_unit_test(test_disks),
        cmocka_unit_test(test_clocks),
        cmocka_unit_test(test_versions_and_the_write_lock),
        cmocka_unit_test(test_archives),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
