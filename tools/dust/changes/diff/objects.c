#include "tools/dust/changes/diff/objects.h"

#include <stdlib.h>
#include <string.h>

#include "tools/dust/archive/util/buffer.h"
#include "tools/dust/changes/diff/virtual.h"
#include "tools/dust/changes/rows/virtual_table.h"
#include "tools/dust/common/any_schema.h"
#include "tools/dust/common/statement.h"

const char *const pragma_names[N_PRAGMAS] = {"user_version", "application_id"};

int sql_failure(sqlite3 *db, struct err *e)
{
    int rc = sqlite3_errcode(db) & 0xff;
    int code = rc == SQLITE_ERROR ? DUST_REFUSED : rc == SQLITE_BUSY ? DUST_BUSY : DUST_IO;

    err_set(e, code, "%s", sqlite3_errmsg(db));

    /* An index seems corrupt to a SQLite whose function or collation is not the one that has ordered it. */
    if (sqlite3_extended_errcode(db) == SQLITE_CORRUPT_INDEX || schema_is_unknown_to(sqlite3_errmsg(db))) {
        err_add(e, ". " OWN_SQLITE_ADVICE, sqlite3_libversion());
    }
    return code;
}

int version_open(const char *path, sqlite3 **out, struct err *e)
{
    /* The check of a full-text index is an INSERT, although it writes nothing. */
    int rc = sqlite3_open_v2(path != NULL ? path : ":memory:", out, SQLITE_OPEN_READWRITE, "unix");

    /* Definitions that only a newer SQLite can parse are then no error. */
    if (rc == SQLITE_OK) {
        rc = schema_ignore_errors(*out);
    }
    return rc == SQLITE_OK ? DUST_OK : sql_failure(*out, e);
}

void objects_free(struct db_objects *all)
{
    for (size_t i = 0; i < all->n; i++) {
        struct db_object *o = &all->at[i];

        free(o->type);
        free(o->name);
        free(o->table);
        free(o->sql);
        free(o->module);
        free(o->content);
    }
    free(all->at);
    free((void *)all->by_name);
    *all = (struct db_objects){.at = NULL};
}

/* The order of `by_name`. Triggers have a namespace of their own. */
static int compare_names(const void *left, const void *right)
{
    const struct db_object *a = *(struct db_object *const *)left, *b = *(struct db_object *const *)right;
    int order = (a->kind == KIND_TRIGGER) - (b->kind == KIND_TRIGGER);

    return order != 0 ? order : sqlite3_stricmp(a->name, b->name);
}

void objects_index(struct db_objects *all, struct db_object **room)
{
    all->by_name = room;
    for (size_t i = 0; i < all->n; i++) {
        room[i] = &all->at[i];
    }
    qsort((void *)room, all->n, sizeof(struct db_object *), compare_names);
}

static int add_index(struct db_objects *all, struct err *e)
{
    struct db_object **room = (struct db_object **)calloc(all->n + 1, sizeof(struct db_object *));

    if (room == NULL) {
        return out_of_memory(e);
    }
    objects_index(all, room);
    return DUST_OK;
}

static struct db_object *find(const struct db_objects *all, const char *name, bool is_trigger)
{
    const struct db_object wanted = {.kind = is_trigger ? KIND_TRIGGER : KIND_TABLE, .name = (char *)name};
    const struct db_object *key = &wanted;
    struct db_object *const *found;

    if (all->by_name == NULL) {
        return NULL;
    }
    found = (struct db_object *const *)bsearch(
        (const void *)&key, (const void *)all->by_name, all->n, sizeof(struct db_object *), compare_names);
    return found != NULL ? *found : NULL;
}

const struct db_object *objects_find(const struct db_objects *all, const char *name)
{
    return find(all, name, false);
}

const struct db_object *objects_namesake(const struct db_objects *all, const struct db_object *other)
{
    return find(all, other->name, other->kind == KIND_TRIGGER);
}

const struct db_object *objects_twin(const struct db_objects *all, const struct db_object *other)
{
    const struct db_object *o = objects_namesake(all, other);

    return o != NULL && strcmp(o->sql, other->sql) == 0 ? o : NULL;
}

bool object_stays(const struct db_objects *own, const struct db_objects *other, const struct db_object *o)
{
    const struct db_object *parent = o->owner != NULL ? o->owner : objects_find(own, o->table);

    /* A shadow table comes and goes with its virtual table. */
    if (o->kind == KIND_SHADOW) {
        return objects_twin(other, parent) != NULL;
    }
    return objects_twin(other, o) != NULL && (parent == NULL || objects_twin(other, parent) != NULL);
}

bool shadow_has_suffix(const struct db_object *shadow, const char *suffix)
{
    return sqlite3_stricmp(shadow->name + strlen(shadow->owner->name), suffix) == 0;
}

bool object_is_fts_content(const struct db_object *o)
{
    return o->kind == KIND_SHADOW && o->owner->kind == KIND_FTS && shadow_has_suffix(o, "_content");
}

/* Appends a row of sqlite_schema to the objects, and determines its kind. */
static int add_object(struct db_objects *all, sqlite3_stmt *row, struct err *e)
{
    struct db_object *o = realloc(all->at, (all->n + 1) * sizeof *o);

    if (o == NULL) {
        return out_of_memory(e);
    }
    all->at = o;
    o += all->n++;
    *o = (struct db_object){
        .type = strdup(column_text(row, 0)), .name = strdup(column_text(row, 1)), .table = strdup(column_text(row, 2))};
    o->sql = strdup(column_text(row, 3));
    if (o->type == NULL || o->name == NULL || o->table == NULL || o->sql == NULL) {
        return out_of_memory(e);
    }
    o->kind = strcmp(o->type, "index") == 0                  ? KIND_INDEX
              : strcmp(o->type, "view") == 0                 ? KIND_VIEW
              : strcmp(o->type, "trigger") == 0              ? KIND_TRIGGER
              : sqlite3_strnicmp(o->name, "sqlite_", 7) == 0 ? KIND_SQLITE_TABLE
                                                             : KIND_TABLE;

    /* A table without a root page is a virtual table. */
    return o->kind == KIND_TABLE && sqlite3_column_int64(row, 4) == 0 ? virtual_describe(o, e) : DUST_OK;
}

static int add_sequence(struct db_objects *all, sqlite3_stmt *row, struct err *e)
{
    const char *name = (const char *)sqlite3_column_text(row, 0);
    struct db_object *o = name != NULL ? find(all, name, false) : NULL;

    (void)e;
    if (o != NULL) {
        o->has_sequence = true;
        o->sequence = sqlite3_column_int64(row, 1);
    }
    return DUST_OK;
}

static int add_header(struct db_objects *all, sqlite3_stmt *row, struct err *e)
{
    (void)e;
    all->pragmas[0] = sqlite3_column_int(row, 0);
    all->pragmas[1] = sqlite3_column_int(row, 1);
    all->encoding = sqlite3_column_int(row, 2)   ? SQLITE_UTF16LE
                    : sqlite3_column_int(row, 3) ? SQLITE_UTF16BE
                                                 : SQLITE_UTF8;
    return DUST_OK;
}

static int add_rows(sqlite3 *db, const char *sql, int (*add)(struct db_objects *, sqlite3_stmt *, struct err *),
    struct db_objects *all, struct err *e)
{
    sqlite3_stmt *rows = NULL;
    int rc = sqlite3_prepare_v2(db, sql, -1, &rows, NULL), rv = DUST_OK;

    while (rv == DUST_OK && rows != NULL && (rc = sqlite3_step(rows)) == SQLITE_ROW) {
        rv = add(all, rows, e);
    }
    if (rv == DUST_OK && rc != SQLITE_DONE) {
        rv = sql_failure(db, e);
    }
    sqlite3_finalize(rows);
    return rv;
}

/* Makes the tables that this virtual table owns shadow tables. To write single rows of an unknown module's table could
 * break its index, so a table that may be one counts as one. */
static void find_shadows_of(struct db_objects *all, const struct db_object *v)
{
    for (struct db_object *o = all->at; o < all->at + all->n; o++) {
        bool is_table = o->kind == KIND_TABLE || o->kind == KIND_SHADOW;
        enum table_role role = is_table ? virtual_table_role(v->name, v->sql, o->name, o->sql) : ROLE_NONE;

        /* A certain owner replaces one that is only possible, but not the other way round. */
        if (role != ROLE_NONE && (role != ROLE_UNKNOWN || o->owner == NULL)) {
            o->kind = KIND_SHADOW;
            o->owner = v;
        }
    }
}

static void find_shadows(struct db_objects *all)
{
    for (size_t i = 0; i < all->n; i++) {
        if (object_is_virtual(&all->at[i])) {
            find_shadows_of(all, &all->at[i]);
        }
    }
}

int objects_load(sqlite3 *db, struct db_objects *out, struct err *e)
{
    static const char objects[] =
        "SELECT type, name, tbl_name, sql, rootpage FROM main.sqlite_schema WHERE sql NOT NULL ORDER BY rowid";
    static const char header[] = "SELECT user_version, application_id, encoding = 'UTF-16le', encoding = 'UTF-16be' "
                                 "FROM pragma_user_version, pragma_application_id, pragma_encoding";
    int rv = add_rows(db, objects, add_object, out, e);

    if (rv == DUST_OK) {
        rv = add_index(out, e);
    }
    if (rv == DUST_OK && objects_find(out, "sqlite_sequence") != NULL) {
        rv = add_rows(db, "SELECT name, seq FROM main.sqlite_sequence", add_sequence, out, e);
    }
    find_shadows(out);
    return rv == DUST_OK ? add_rows(db, header, add_header, out, e) : rv;
}

int objects_read(const char *path, struct db_objects *out, struct err *e)
{
    sqlite3 *db;
    int rv = version_open(path, &db, e);

    if (rv == DUST_OK) {
        rv = objects_load(db, out, e);
    }
    sqlite3_close(db);
    return rv;
}
