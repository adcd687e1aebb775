/* Calls every function of SQLite's that reads a row, a value or the connection's state, in a seeded order, and prints
 * each answer as "NAME answer". test_no_trace.py compares the output for a plain file with that for a member.
 *
 *   every_call URI ENCODING SEED ROUNDS [LIBRARY MODE]
 *
 * In each round a second connection changes a row that the transaction does not read. With transactions=auto it does
 * that between the transaction's reads and its write, so that dust runs the queries again. Otherwise it comes first. */
#include <sqlite3.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define COUNT(array) (sizeof(array) / sizeof(array)[0])
#define NUMBER(call, ...) printf(#call " %lld\n", (long long)sqlite3_##call(__VA_ARGS__))
#define REAL(call, ...) printf(#call " %a\n", sqlite3_##call(__VA_ARGS__))
#define NARROW(call, ...) show_text(#call, sqlite3_##call(__VA_ARGS__), 1)
#define WIDE(call, ...) show_text(#call, sqlite3_##call(__VA_ARGS__), 2)
#define ONE_OF(...)                                                                                                    \
    do {                                                                                                               \
        unsigned chosen = draw(N_CALLS), n = 0;                                                                        \
        __VA_ARGS__;                                                                                                   \
    } while (0)
#define OR(call)                                                                                                       \
    if (n++ == chosen) {                                                                                               \
        call;                                                                                                          \
    }

enum { N_VALUES = 12, N_CALLS = 44 };

static const char *const queries[] = {
    "SELECT v, k FROM t WHERE k = ?1",
    "SELECT v, v FROM t WHERE k BETWEEN ?1 AND 12",
    "SELECT ?2, v FROM t WHERE k = ?1 AND ?2 IS NOT NULL",
    "SELECT v, k FROM t WHERE k <= ?1 ORDER BY v COLLATE own",
    "SELECT max(v), count(*) FROM t WHERE k <= ?1",
    "SELECT v, k FROM t WHERE k = ?1 AND v LIKE ?2",
    "SELECT json(1), zeroblob(?1)",
    "SELECT v, abs(-9223372036854775807 - k) FROM t WHERE k = ?1",
};
static const char *const writes[] = {
    "INSERT INTO log SELECT v FROM t WHERE k = ?1 RETURNING x, rowid",
    "UPDATE log SET x = ?2 WHERE rowid = ?1",
    "DELETE FROM log WHERE rowid % 12 = ?1 RETURNING x, 1",
    "INSERT INTO t VALUES(?1, ?2)",
};

static unsigned long long random_state;
static struct {
    unsigned commit, rollback, update, wal, authorizer, progress, profile, collation;
} calls;

static unsigned draw(unsigned n)
{
    random_state = random_state * 6364136223846793005ULL + 1442695040888963407ULL;
    return (unsigned)(random_state >> 33) % n;
}

static void show_bytes(const char *name, const unsigned char *bytes, size_t n)
{
    printf("%s %s", name, bytes == NULL ? "null" : "");
    for (size_t i = 0; bytes != NULL && i < n; i++) {
        printf("%02x", bytes[i]);
    }
    printf("\n");
}

static void show_text(const char *name, const void *text, size_t width)
{
    size_t n = 0;

    while (text != NULL && memcmp((const char *)text + n, "\0\0", width) != 0) {
        n += width;
    }
    show_bytes(name, text, n);
}

static void show_copy(const sqlite3_value *v)
{
    sqlite3_value *copy = sqlite3_value_dup(v);

    NUMBER(value_bytes16, copy);
    sqlite3_value_free(copy);
}

// clang-format off
/* A BLOB's length is not asked for, because that would be one more call. Every value that is not empty has one byte. */
static void read_column(sqlite3_stmt *s, int i)
{
    sqlite3_value *v = draw(2) ? sqlite3_column_value(s, i) : NULL;

    if (v != NULL) {
        ONE_OF(chosen %= 16; OR(NUMBER(value_type, v)) OR(NUMBER(value_numeric_type, v)) OR(NUMBER(value_int, v))
            OR(NUMBER(value_int64, v)) OR(REAL(value_double, v)) OR(show_bytes("value_blob", sqlite3_value_blob(v), 1))
            OR(NUMBER(value_bytes, v)) OR(NUMBER(value_bytes16, v)) OR(NARROW(value_text, v)) OR(WIDE(value_text16, v))
            OR(WIDE(value_text16le, v)) OR(WIDE(value_text16be, v)) OR(NUMBER(value_subtype, v))
            OR(NUMBER(value_frombind, v)) OR(NUMBER(value_nochange, v)) OR(show_copy(v)));
    } else {
        ONE_OF(chosen %= 9; OR(NUMBER(column_type, s, i)) OR(NUMBER(column_int, s, i)) OR(NUMBER(column_int64, s, i))
            OR(REAL(column_double, s, i)) OR(show_bytes("column_blob", sqlite3_column_blob(s, i), 1))
            OR(NUMBER(column_bytes, s, i)) OR(NUMBER(column_bytes16, s, i)) OR(NARROW(column_text, s, i))
            OR(WIDE(column_text16, s, i)));
    }
}

// clang-format on

static void show_expanded(sqlite3_stmt *s)
{
    char *text = sqlite3_expanded_sql(s);

    show_text("expanded_sql", text, 1);
    sqlite3_free(text);
}

static void show_statements(sqlite3 *db)
{
    int n = 0;

    for (sqlite3_stmt *s = sqlite3_next_stmt(db, NULL); s != NULL; s = sqlite3_next_stmt(db, s)) {
        n++;
    }
    printf("next_stmt %d\n", n);
}

static void show_counters(sqlite3 *db, sqlite3_stmt *s)
{
    int now, highest;

    for (int op = SQLITE_STMTSTATUS_FULLSCAN_STEP; op <= SQLITE_STMTSTATUS_RUN; op++) {
        NUMBER(stmt_status, s, op, 0);
    }
    for (int op = 0; op <= SQLITE_DBSTATUS_MAX; op++) {
        sqlite3_db_status(db, op, &now, &highest, 0);
        printf("%s %d\n", op == SQLITE_DBSTATUS_DEFERRED_FKS ? "deferred_keys" : "db_status", now);
    }
}

static void show_column_metadata(sqlite3 *db)
{
    const char *type = NULL, *collation = NULL;
    int is_key = 0;

    NUMBER(table_column_metadata, db, NULL, "t", "k", &type, &collation, NULL, &is_key, NULL);
    printf("table_column_metadata %s %s %d\n", type, collation, is_key);
}

/* After SQLITE_ROW and SQLITE_DONE the message is undefined: plain SQLite gives whichever was asked for first. */
static void show_message(sqlite3 *db, bool is_wide)
{
    if (sqlite3_errcode(db) >= SQLITE_ROW) {
        return;
    }
    if (is_wide) {
        WIDE(errmsg16, db);
    } else {
        NARROW(errmsg, db);
    }
}

// clang-format off
static void read_state(sqlite3_stmt *s)
{
    sqlite3 *db = sqlite3_db_handle(s);

    for (unsigned left = draw(6); left > 0; left--) {
        ONE_OF(OR(NUMBER(errcode, db)) OR(NUMBER(extended_errcode, db)) OR(show_message(db, false)) OR(show_message(db, true))
            OR(NUMBER(error_offset, db)) OR(NUMBER(system_errno, db)) OR(NUMBER(changes, db)) OR(NUMBER(changes64, db))
            OR(NUMBER(total_changes, db)) OR(NUMBER(total_changes64, db)) OR(NUMBER(last_insert_rowid, db))
            OR(NUMBER(get_autocommit, db)) OR(NUMBER(txn_state, db, NULL)) OR(NUMBER(db_readonly, db, "main"))
            OR(NARROW(db_name, db, (int)draw(3))) OR(NUMBER(limit, db, (int)draw(12), -1)) OR(show_statements(db))
            OR(show_counters(db, s)) OR(show_column_metadata(db)) OR(NARROW(sql, s)) OR(show_expanded(s))
            OR(NUMBER(stmt_busy, s)) OR(NUMBER(stmt_readonly, s)) OR(NUMBER(stmt_isexplain, s))
            OR(NUMBER(column_count, s)) OR(NUMBER(data_count, s)) OR(NUMBER(bind_parameter_count, s))
            OR(NARROW(bind_parameter_name, s, 1)) OR(NUMBER(bind_parameter_index, s, "?2"))
            OR(NARROW(column_name, s, 0)) OR(WIDE(column_name16, s, 0)) OR(NARROW(column_decltype, s, 1))
            OR(WIDE(column_decltype16, s, 1)) OR(NARROW(column_database_name, s, 0))
            OR(WIDE(column_database_name16, s, 0)) OR(NARROW(column_table_name, s, 0))
            OR(WIDE(column_table_name16, s, 0)) OR(NARROW(column_origin_name, s, 0))
            OR(WIDE(column_origin_name16, s, 0)) OR(NUMBER(errcode, db)) OR(show_message(db, false))
            OR(NUMBER(changes, db)) OR(NUMBER(get_autocommit, db))
            OR(show_text("db_filename", strrchr(sqlite3_db_filename(db, "main"), '/'), 1)));
    }
}

/* Sometimes the bindings of the last run stay. */
static void bind(sqlite3_stmt *s)
{
    if (draw(4) == 0 && sqlite3_stmt_status(s, SQLITE_STMTSTATUS_RUN, 0) > 0) {
        return;
    }
    sqlite3_bind_int(s, 1, 1 + (int)draw(N_VALUES));
    if (sqlite3_bind_parameter_count(s) > 1) {
        ONE_OF(chosen %= 4; OR(sqlite3_bind_text(s, 2, "admin%", -1, SQLITE_STATIC))
            OR(sqlite3_bind_text16(s, 2, u"東京%", -1, SQLITE_TRANSIENT)) OR(sqlite3_bind_double(s, 2, 0.1 + 0.2))
            OR(sqlite3_bind_blob(s, 2, "ab", 2, SQLITE_STATIC)));
    }
}

// clang-format on

static void run(sqlite3_stmt *s)
{
    int rc = SQLITE_ROW;

    if (sqlite3_bind_parameter_count(s) > 0) {
        bind(s);
    }
    for (unsigned rows = draw(3) ? 99 : 1; rows > 0 && rc == SQLITE_ROW; rows--) {
        rc = sqlite3_step(s);
        printf("step %d\n", rc);
        for (unsigned left = rc == SQLITE_ROW ? draw(7) : 0; left > 0; left--) {
            read_column(s, draw(4) == 0);
        }
        read_state(s);
    }
    NUMBER(reset, s);
    read_state(s);
}

static sqlite3_stmt *prepare(sqlite3 *db, const char *sql)
{
    sqlite3_stmt *s = NULL;

    if (sqlite3_prepare_v2(db, sql, -1, &s, NULL) != SQLITE_OK) {
        fprintf(stderr, "%s: %s\n", sql, sqlite3_errmsg(db));
        exit(1);
    }
    return s;
}

static void run_once(sqlite3 *db, const char *sql)
{
    sqlite3_stmt *s = prepare(db, sql);

    run(s);
    NUMBER(finalize, s);
}

static void must(sqlite3 *db, const char *sql)
{
    if (sqlite3_exec(db, sql, NULL, NULL, NULL) != SQLITE_OK) {
        fprintf(stderr, "%s: %s\n", sql, sqlite3_errmsg(db));
        exit(1);
    }
}

static int count(void *counter)
{
    ++*(unsigned *)counter;
    return 0;
}

static int compare(void *counter, int n, const void *a, int m, const void *b)
{
    int order = memcmp(a, b, (size_t)(n < m ? n : m));

    count(counter);
    return order != 0 ? order : n - m;
}

/* Each callback has its counter as the first argument, and ignores the others. */
static void set_callbacks(sqlite3 *db)
{
    void *callback = (void *)count;

    sqlite3_commit_hook(db, callback, &calls.commit);
    sqlite3_rollback_hook(db, callback, &calls.rollback);
    sqlite3_update_hook(db, callback, &calls.update);
    sqlite3_wal_hook(db, callback, &calls.wal);
    sqlite3_set_authorizer(db, callback, &calls.authorizer);
    sqlite3_progress_handler(db, 1, callback, &calls.progress);
    sqlite3_profile(db, callback, &calls.profile);
    sqlite3_create_collation(db, "own", SQLITE_UTF8, &calls.collation, compare);
}

static void show_callbacks(void)
{
    printf("commit_hook %u\nrollback_hook %u\nupdate_hook %u\nwal_hook %u\n", calls.commit, calls.rollback,
        calls.update, calls.wal);
    printf("set_authorizer %u\nprogress_handler %u\nprofile %u\ncreate_collation %u\n", calls.authorizer,
        calls.progress, calls.profile, calls.collation);
    memset(&calls, 0, sizeof calls);
}

static sqlite3 *open_database(const char *uri)
{
    sqlite3 *db = NULL;

    if (sqlite3_open_v2(uri, &db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI, NULL) != SQLITE_OK) {
        fprintf(stderr, "%s: %s\n", uri, sqlite3_errmsg(db));
        exit(1);
    }
    sqlite3_busy_timeout(db, 30000);
    return db;
}

static void load(const char *library)
{
    sqlite3 *db = open_database(":memory:");

    sqlite3_enable_load_extension(db, 1);
    if (sqlite3_load_extension(db, library, NULL, NULL) != SQLITE_OK) {
        exit(1);
    }
    sqlite3_close(db);
}

/* The first five queries are plain, so transactions=auto lets the write follow them. */
static void play_round(sqlite3 *db, sqlite3 *other, sqlite3_stmt **reads, bool may_move)
{
    static const char change[] = "UPDATE t SET v = v + 1 WHERE k = 100";
    unsigned first = draw(COUNT(queries));
    bool has_savepoint = draw(3) == 0, is_transaction = draw(5) != 0;
    bool moves = may_move && is_transaction && (first == 0 || first == 1 || first == 3 || first == 4);

    if (!moves) {
        must(other, change);
    }
    if (is_transaction) {
        run_once(db, has_savepoint ? "SAVEPOINT s" : "BEGIN");
    }
    run(reads[first]);
    run(reads[0]);
    if (moves) {
        must(other, change);
    }
    if (draw(4) != 0) {
        run_once(db, writes[draw(COUNT(writes))]);
        run(reads[draw(COUNT(queries))]);
    }
    if (is_transaction) {
        run_once(db, draw(4) == 0 ? "ROLLBACK" : has_savepoint ? "RELEASE s" : "COMMIT");
    }
    show_callbacks();
}

int main(int argc, char **argv)
{
    sqlite3_stmt *reads[COUNT(queries)];
    sqlite3 *db, *other;
    char settings[200];

    if (argc > 5) {
        load(argv[5]);
    }
    random_state = strtoull(argv[3], NULL, 10);
    db = open_database(argv[1]);
    snprintf(settings, sizeof settings, "PRAGMA encoding = '%s'; PRAGMA dust_transactions = %s", argv[2],
        argc > 6 ? argv[6] : "deferred");
    must(db, settings);
    must(db,
        "PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF; CREATE TABLE t(k INTEGER PRIMARY KEY, v);"
        "CREATE TABLE log(x); INSERT INTO t(v) VALUES(NULL), (42), (1.5), ('administrator'), ('東京都港区'), ('1234'),"
        "(''), (x'41424344'), (x''), (CAST(x'41d800d84100' AS TEXT)), ('Ελλάδα 🙂'), ('a' || char(0) || 'b');"
        "INSERT INTO t VALUES(100, 0)");
    other = open_database(argv[1]);
    set_callbacks(db);
    for (size_t i = 0; i < COUNT(queries); i++) {
        reads[i] = prepare(db, queries[i]);
    }
    for (long round = strtol(argv[4], NULL, 10); round > 0; round--) {
        play_round(db, other, reads, argc > 6 && strcmp(argv[6], "auto") == 0);
    }
    for (size_t i = 0; i < COUNT(queries); i++) {
        sqlite3_finalize(reads[i]);
    }
    return sqlite3_close(other) != SQLITE_OK || sqlite3_close(db) != SQLITE_OK;
}
