/* SQLite itself parses the statement. It is put into the schema of an empty database in memory, because SQLite then accepts
 * functions and collations that only the application has, and runs nothing of it. The table's pages there hold one record
 * of one field, so selecting from it gives what the missing fields stand for. */
#include "tools/dust/changes/rows/table.h"

#include <stdlib.h>
#include <string.h>

#include "tools/dust/archive/util/buffer.h"
#include "tools/dust/common/soundness.h"
#include "vfs/util/numbers.h"

#define ROOT_WITH_ROWID 2
#define ROOT_WITHOUT_ROWID 3
#define COLUMNS_MAX 32767

enum { XINFO_ID = 0, XINFO_NAME = 1, XINFO_TYPE = 2, XINFO_DEFAULT = 4, XINFO_KEY = 5, XINFO_HIDDEN = 6 };
enum { INDEX_XINFO_FIELD = 0, INDEX_XINFO_COLUMN = 1, INDEX_XINFO_IS_KEY = 5 };
enum { INDEX_LIST_NAME = 1, INDEX_LIST_ORIGIN = 3 };
enum { HIDDEN_VIRTUAL = 2, HIDDEN_STORED = 3 };

static const char *const rowid_names[] = {"rowid", "_rowid_", "oid", NULL};

struct definer {
    sqlite3 *db;
    struct db_table *table;
    const char *sql;
    int encoding;
    struct numbers ids; /* of the table's columns, as SQLite counts them */
    struct numbers with_default;
    struct numbers in_key; /* for each column of the primary key: its place in that << 32 | its index */
    char *key_index;       /* the name of the primary key's index, if it has one */
};

typedef int (*take_row_fn)(struct definer *d, sqlite3_stmt *stmt);

/* Runs a query, calls `take` for each row, and frees `sql`. This and the functions below return SQLite's result
 * codes. */
static int for_each_row(struct definer *d, char *sql, take_row_fn take)
{
    sqlite3_stmt *stmt = NULL;
    int rc = sql != NULL ? sqlite3_prepare_v2(d->db, sql, -1, &stmt, NULL) : SQLITE_NOMEM;

    while (rc == SQLITE_OK && (rc = sqlite3_step(stmt)) == SQLITE_ROW) {
        rc = take(d, stmt);
    }
    sqlite3_finalize(stmt);
    sqlite3_free(sql);
    return rc == SQLITE_DONE ? SQLITE_OK : rc;
}

/* Opens a new database in memory whose only table has the definition, and the given root page. */
static int open_with_root(struct definer *d, int root)
{
    static const char *const encodings[] = {
        [SQLITE_UTF8] = "UTF-8", [SQLITE_UTF16LE] = "UTF-16le", [SQLITE_UTF16BE] = "UTF-16be"};
    const char *name = d->table->name;

    /* The tables a and b only supply the pages 2 and 3, with one record each. The definition replaces them in the
     * schema. */
    char *sql = sqlite3_mprintf("PRAGMA page_size = 512; PRAGMA encoding = %Q;"
                                "CREATE TABLE a(x); CREATE TABLE b(x PRIMARY KEY) WITHOUT ROWID;"
                                "INSERT INTO a VALUES (0); INSERT INTO b VALUES (0); PRAGMA writable_schema = ON;"
                                "DELETE FROM sqlite_master; INSERT INTO sqlite_master VALUES ('table', %Q, %Q, %d, %Q);"
                                "PRAGMA writable_schema = RESET",
        encodings[d->encoding], name, name, root, d->sql);
    int rc;

    sqlite3_close(d->db);
    rc = sqlite3_open_v2(":memory:", &d->db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX, "unix");
    if (rc == SQLITE_OK) {
        /* A defensive connection cannot write to sqlite_master. */
        rc = sqlite3_db_config(d->db, SQLITE_DBCONFIG_DEFENSIVE, 0, NULL);
    }
    if (rc == SQLITE_OK) {
        rc = sqlite3_collation_needed(d->db, NULL, soundness_invent_collation);
    }
    if (rc == SQLITE_OK) {
        rc = sql != NULL ? sqlite3_exec(d->db, sql, NULL, NULL, NULL) : SQLITE_NOMEM;
    }
    sqlite3_free(sql);
    return rc;
}

static bool has_real_affinity(const char *type)
{
    static const char *const others[] = {"INT", "CHAR", "CLOB", "TEXT", "BLOB"};

    for (size_t i = 0; i < sizeof others / sizeof *others; i++) {
        if (strcasestr(type, others[i]) != NULL) {
            return false;
        }
    }
    return strcasestr(type, "REAL") != NULL || strcasestr(type, "FLOA") != NULL || strcasestr(type, "DOUB") != NULL;
}

/* Adds a row of PRAGMA table_xinfo to the table's columns, and notes whether it has a default or is in the key. */
static int take_column(struct definer *d, sqlite3_stmt *stmt)
{
    const char *name = (const char *)sqlite3_column_text(stmt, XINFO_NAME),
               *type = (const char *)sqlite3_column_text(stmt, XINFO_TYPE);
    int hidden = sqlite3_column_int(stmt, XINFO_HIDDEN);
    uint64_t place_in_key = (uint64_t)sqlite3_column_int(stmt, XINFO_KEY);
    struct db_table *t = d->table;
    unsigned i = t->n_columns;
    struct db_column *longer;

    for (unsigned n = 0; rowid_names[n] != NULL; n++) {
        unsigned bit = sqlite3_stricmp(name, rowid_names[n]) == 0 ? 1u << n : 0;

        t->all_names |= bit;
        t->stored_names |= hidden != HIDDEN_VIRTUAL ? bit : 0;
    }

    /* A virtual generated column has no field in the record. */
    if (hidden == HIDDEN_VIRTUAL) {
        return SQLITE_OK;
    }
    longer = name != NULL && type != NULL ? realloc(t->columns, (i + 1) * sizeof *longer) : NULL;
    if (longer == NULL) {
        return SQLITE_NOMEM;
    }
    t->columns = longer;
    t->columns[t->n_columns++] =
        (struct db_column){strdup(name), hidden == HIDDEN_STORED, has_real_affinity(type), i, {.type = SQLITE_NULL}};

    /* The place goes into the high half, so that sorting these numbers gives the order of the key. */
    if (place_in_key != 0 && !numbers_add(&d->in_key, place_in_key << 32 | i)) {
        return SQLITE_NOMEM;
    }
    if (longer[i].name == NULL || !numbers_add(&d->ids, (uint64_t)sqlite3_column_int(stmt, XINFO_ID))) {
        return SQLITE_NOMEM;
    }
    if (sqlite3_column_type(stmt, XINFO_DEFAULT) != SQLITE_NULL && !numbers_add(&d->with_default, i)) {
        return SQLITE_NOMEM;
    }
    return SQLITE_OK;
}

/* Takes a column's place in the record from a row of PRAGMA index_xinfo. Only a table WITHOUT ROWID has such rows,
 * because it is an index too. */
static int take_field(struct definer *d, sqlite3_stmt *stmt)
{
    uint64_t id = (uint64_t)sqlite3_column_int(stmt, INDEX_XINFO_COLUMN);
    struct db_table *t = d->table;
    unsigned column = (unsigned)numbers_up_to(&d->ids, id) - 1;

    t->has_rowid = false;
    if (!numbers_contain(&d->ids, id)) {
        return SQLITE_CORRUPT;
    }

    /* A column can be in the key twice, with two collations. Its first field counts. */
    for (unsigned i = 0; i < t->n_key; i++) {
        if (t->key[i] == column) {
            return SQLITE_OK;
        }
    }
    t->columns[column].field = (unsigned)sqlite3_column_int(stmt, INDEX_XINFO_FIELD);
    if (sqlite3_column_int(stmt, INDEX_XINFO_IS_KEY) != 0) {
        t->key[t->n_key++] = column;
    }
    return SQLITE_OK;
}

/* Keeps the name from a row of PRAGMA index_list if that is the index of the primary key. */
static int take_index(struct definer *d, sqlite3_stmt *stmt)
{
    const char *origin = (const char *)sqlite3_column_text(stmt, INDEX_LIST_ORIGIN);
    const char *name = (const char *)sqlite3_column_text(stmt, INDEX_LIST_NAME);

    if (origin == NULL || name == NULL || strcmp(origin, "pk") != 0 || d->key_index != NULL) {
        return SQLITE_OK;
    }
    d->key_index = strdup(name);
    return d->key_index != NULL ? SQLITE_OK : SQLITE_NOMEM;
}

/* Sets the table's declared key, and the key by which its rows are stored. */
static int find_key(struct definer *d)
{
    struct db_table *t = d->table;
    int rc;

    if (t->n_columns == 0 || t->n_columns > COLUMNS_MAX) {
        return SQLITE_CORRUPT;
    }
    t->key = calloc(t->n_columns, sizeof *t->key);
    t->declared_key = calloc(t->n_columns, sizeof *t->declared_key);
    if (t->key == NULL || t->declared_key == NULL) {
        return SQLITE_NOMEM;
    }
    if (d->in_key.n > 1) {
        qsort(d->in_key.at, d->in_key.n, sizeof *d->in_key.at, compare_uint64);
    }
    for (size_t i = 0; i < d->in_key.n; i++) {
        t->declared_key[t->n_declared_key++] = (uint32_t)d->in_key.at[i];
    }
    rc = for_each_row(d, sqlite3_mprintf("PRAGMA index_xinfo(%Q)", t->name), take_field);
    if (rc == SQLITE_OK) {
        rc = for_each_row(d, sqlite3_mprintf("PRAGMA index_list(%Q)", t->name), take_index);
    }

    /* A primary key of one column that has no index is an INTEGER PRIMARY KEY, and so the rowid itself. */
    if (rc == SQLITE_OK && t->has_rowid && t->n_declared_key == 1 && d->key_index == NULL) {
        t->key[t->n_key++] = t->declared_key[0];
    }
    return rc;
}

/* Copies the row that find_defaults has selected into the `missing` values of the columns. */
static int take_defaults(struct definer *d, sqlite3_stmt *stmt)
{
    for (int i = 0; i < (int)d->with_default.n; i++) {
        struct sql_value *v = &d->table->columns[d->with_default.at[i]].missing;

        *v = (struct sql_value){.type = sqlite3_column_type(stmt, i), .encoding = SQLITE_UTF8};
        if (v->type == SQLITE_TEXT || v->type == SQLITE_BLOB) {
            const void *bytes = v->type == SQLITE_TEXT ? sqlite3_column_text(stmt, i) : sqlite3_column_blob(stmt, i);
            uint8_t *copy;

            v->size = (uint32_t)sqlite3_column_bytes(stmt, i);
            v->bytes = copy = malloc((size_t)v->size + 1);
            if (copy == NULL) {
                return SQLITE_NOMEM;
            }
            memcpy(copy, bytes != NULL ? bytes : "", v->size);
        } else {
            v->integer = v->type == SQLITE_INTEGER ? sqlite3_column_int64(stmt, i) : 0;
            v->real = sqlite3_column_double(stmt, i);
        }
    }
    return SQLITE_OK;
}

/* Learns the default of the first column, from its row of PRAGMA table_xinfo. SQLite only shows the default of a field
 * that a record lacks, and no record lacks the first. So this defines another table, in which the column comes second. */
static int take_first_default(struct definer *d, sqlite3_stmt *stmt)
{
    /* The PRAGMA strips parentheses. An expression needs them and a bare word must not have them, so both are tried. */
    static const char *const parentheses[][2] = {{"", ""}, {"(", ")"}};
    const char *type = (const char *)sqlite3_column_text(stmt, XINFO_TYPE);
    const char *value = (const char *)sqlite3_column_text(stmt, XINFO_DEFAULT);
    struct sql_value *missing = &d->table->columns[0].missing;
    struct db_table *other = NULL;
    int rv = DUST_CORRUPT;

    if ((uint64_t)sqlite3_column_int(stmt, XINFO_ID) != d->ids.at[0]) {
        return SQLITE_OK;
    }
    for (size_t i = 0; rv == DUST_CORRUPT && i < sizeof parentheses / sizeof *parentheses; i++) {
        const char *quote = type != NULL && type[0] != '\0' ? "\"" : "";
        char *sql = sqlite3_mprintf("CREATE TABLE t(a, b %s%w%s DEFAULT %s%s\n%s)", quote, type, quote,
            parentheses[i][0], value, parentheses[i][1]);

        rv = sql != NULL ? db_table_define_encoded("t", sql, d->encoding, &other, NULL) : DUST_NOMEM;
        sqlite3_free(sql);
    }
    if (other == NULL) {
        return rv == DUST_NOMEM ? SQLITE_NOMEM : SQLITE_CORRUPT;
    }

    /* The value moves to this table, which frees its bytes. */
    free((void *)missing->bytes);
    *missing = other->columns[1].missing;
    other->columns[1].missing.bytes = NULL;
    db_table_free(other);
    return SQLITE_OK;
}

/* Learns what each missing field stands for, by having SQLite read a record that has only its first field. */
static int find_defaults(struct definer *d)
{
    /* The first database has the root of a tree with rowids, which a table WITHOUT ROWID cannot read. */
    int rc = d->table->has_rowid ? SQLITE_OK : open_with_root(d, ROOT_WITHOUT_ROWID);
    sqlite3_str *sql;

    if (rc != SQLITE_OK) {
        return rc;
    }
    sql = sqlite3_str_new(d->db);
    for (size_t i = 0; i < d->with_default.n; i++) {
        sqlite3_str_appendf(sql, "%s \"%w\"", i == 0 ? "SELECT" : ",", d->table->columns[d->with_default.at[i]].name);
    }
    /* The indexes of UNIQUE constraints have no pages here. NOT INDEXED does not hold for a table WITHOUT ROWID. */
    if (d->table->has_rowid) {
        sqlite3_str_appendf(sql, " FROM \"%w\" NOT INDEXED", d->table->name);
    } else {
        sqlite3_str_appendf(sql, " FROM \"%w\" INDEXED BY \"%w\"", d->table->name, d->key_index);
    }
    rc = for_each_row(d, sqlite3_str_finish(sql), take_defaults);

    /* Without a rowid, the first field belongs to the key, and its default is never used. */
    if (rc == SQLITE_OK && d->table->has_rowid && d->with_default.at[0] == 0) {
        rc = for_each_row(d, sqlite3_mprintf("PRAGMA table_xinfo(%Q)", d->table->name), take_first_default);
    }
    return rc;
}

/* Finds a table's columns, key and defaults from its CREATE TABLE statement. */
int db_table_define_encoded(const char *name, const char *sql, int encoding, struct db_table **out, struct err *e)
{
    struct definer d = {.table = calloc(1, sizeof *d.table), .sql = sql, .encoding = encoding};
    int rc, rv = DUST_OK;

    if (d.table == NULL) {
        return out_of_memory(e);
    }
    d.table->name = strdup(name);
    d.table->has_rowid = true;
    rc = d.table->name != NULL ? open_with_root(&d, ROOT_WITH_ROWID) : SQLITE_NOMEM;
    if (rc == SQLITE_OK) {
        rc = for_each_row(&d, sqlite3_mprintf("PRAGMA table_xinfo(%Q)", name), take_column);
    }
    if (rc == SQLITE_OK) {
        rc = find_key(&d);
    }
    if (rc == SQLITE_OK && d.with_default.n != 0) {
        rc = find_defaults(&d);
    }
    if (rc != SQLITE_OK) {
        rv = rc == SQLITE_NOMEM ? out_of_memory(e)
                                : err_set(e, DUST_CORRUPT, "SQLite %s cannot read the definition of the table %s: %s",
                                      sqlite3_libversion(), name,
                                      sqlite3_errcode(d.db) != SQLITE_OK ? sqlite3_errmsg(d.db) : sqlite3_errstr(rc));
        db_table_free(d.table);
    }
    *out = rc == SQLITE_OK ? d.table : NULL;
    numbers_free(&d.ids);
    numbers_free(&d.with_default);
    numbers_free(&d.in_key);
    free(d.key_index);
    sqlite3_close(d.db);
    return rv;
}

int db_table_define(const char *name, const char *sql, struct db_table **out, struct err *e)
{
    return db_table_define_encoded(name, sql, SQLITE_UTF8, out, e);
}

void db_table_free(struct db_table *t)
{
    if (t == NULL) {
        return;
    }
    for (unsigned i = 0; i < t->n_columns; i++) {
        free(t->columns[i].name);
        free((void *)t->columns[i].missing.bytes);
    }
    free(t->columns);
    free(t->key);
    free(t->declared_key);
    free(t->name);
    free(t);
}

unsigned db_table_fields(const struct db_table *t)
{
    unsigned n = 0;

    for (unsigned i = 0; i < t->n_columns; i++) {
        n = t->columns[i].field >= n ? t->columns[i].field + 1 : n;
    }
    return n;
}

const char *db_table_rowid_name(const struct db_table *t, bool in_sql)
{
    /* The lowest bit that is clear is that of the first free name. */
    return rowid_names[__builtin_ctz(~(in_sql ? t->all_names : t->stored_names))];
}
