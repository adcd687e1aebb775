#include "tools/dust/changes/feed/filter_check.h"

#include <stdio.h>
#include <string.h>

#include "tools/dust/archive/upload/source.h"
#include "tools/dust/common/statement.h"
#include "vfs/util/clock.h"
#include "vfs/util/similar.h"

#define NAME_SIZE 256u
#define OPENED_MAX 200u /* to look into, which wakes them */

struct search {
    const char *wanted;
    bool may_exist;
    size_t edits; /* from `wanted` to `likely` */
    char likely[NAME_SIZE];
};

static struct search search_for(const char *name)
{
    return (struct search){.wanted = name, .edits = 3 + strlen(name) / 8};
}

/* Keeps the name as the suggestion if it is the closest so far. */
static void consider(struct search *s, const char *name)
{
    size_t edits = strlen(name) < NAME_SIZE ? similar_edits(s->wanted, name) : SIZE_MAX;

    if (edits < s->edits) {
        s->edits = edits;
        snprintf(s->likely, sizeof s->likely, "%s", name);
    }
}

/* Prepares a query on a connection of its own, which ends with the statement. Returns NULL if the database cannot be
 * read. */
static sqlite3_stmt *query(const char *path, const char *sql)
{
    sqlite3_stmt *stmt = NULL;
    struct err e;
    sqlite3 *db;

    if (source_open(&(struct archiver_options){.path = path}, &db, &e) == DUST_OK) {
        sqlite3_prepare_v2(db, sql, -1, &stmt, NULL);
        sqlite3_close_v2(db); /* with the statement */
    }
    return stmt;
}

/* Looks for the table in one database. If that cannot be read, the table may exist. */
static void search_schema(struct search *s, const char *path)
{
    sqlite3_stmt *stmt = query(path, "SELECT name FROM main.sqlite_master WHERE type = 'table'");
    int rc = SQLITE_ERROR;

    while (stmt != NULL && (rc = sqlite3_step(stmt)) == SQLITE_ROW) {
        s->may_exist = s->may_exist || sqlite3_stricmp(s->wanted, column_text(stmt, 0)) == 0;
        consider(s, column_text(stmt, 0));
    }
    s->may_exist = s->may_exist || rc != SQLITE_DONE;
    sqlite3_finalize(stmt);
}

/* Looks for the query's database or, with `is_table`, for a table in the query's databases. */
static void search_databases(struct search *s, const struct feed_query *q, bool is_table)
{
    sqlite3_stmt *stmt = query(q->path, "SELECT name, path FROM temp.dust_databases");
    int rc = SQLITE_ERROR;
    unsigned opened = 0;

    while (stmt != NULL && !s->may_exist && (rc = sqlite3_step(stmt)) == SQLITE_ROW) {
        bool is_followed = q->database == NULL || strcmp(q->database, column_text(stmt, 0)) == 0;

        if (!is_table) {
            s->may_exist = is_followed;
            consider(s, column_text(stmt, 0));
        } else if (is_followed) {
            search_schema(s, column_text(stmt, 1));
            s->may_exist = s->may_exist || ++opened > OPENED_MAX;
        }
    }
    s->may_exist = s->may_exist || rc != SQLITE_DONE;
    sqlite3_finalize(stmt);
}

/* Searches the kept events for a change of the query's database, and of `table` unless that is NULL. */
static bool is_in_events(const struct feed_query *q, const char *table, uint64_t search_ms)
{
    static const char field[] = "\"table\":\"";
    const struct feed_cursor oldest = {.index = 0};
    const struct feed_query all = {q->path, FORM_OWN, q->database, &table, table != NULL, &oldest};
    uint64_t start_ms = clock_ms();
    struct feed_reader *reader;
    bool is_found = false;
    struct err e;

    if (search_ms == FILTER_SEARCH_NONE || feed_reader_open(&all, &reader, &e) != DUST_OK) {
        return false;
    }
    while (!is_found && clock_ms() - start_ms < search_ms) {
        struct feed_piece piece;
        int rv = feed_reader_next(reader, &piece, &e);

        if (rv == DUST_OK) {
            /* What belongs to no table passes every filter, so the event has to name a table. */
            is_found = table == NULL ? !piece.is_gap : memmem(piece.text, piece.len, field, strlen(field)) != NULL;
        } else if (rv != DUST_AGAIN || !feed_reader_has_more(reader)) {
            break;
        }
    }
    feed_reader_close(reader);
    return is_found;
}

static void report(const struct search *s, const char *kind, void (*warn)(void *user, const char *text), void *user)
{
    bool has_likely = s->likely[0] != '\0';
    char text[2 * NAME_SIZE + 128];

    snprintf(text, sizeof text, "there is no %s \"%.255s\", so nothing comes for it until it is created.%s%s%s", kind,
        s->wanted, has_likely ? " Did you mean \"" : "", s->likely, has_likely ? "\"?" : "");
    warn(user, text);
}

/* Warns if the database or a table that a query names is known neither to the member nor to the kept events. */
void filter_check(
    const struct feed_query *q, uint64_t search_ms, void (*warn)(void *user, const char *text), void *user)
{
    /* An empty name stands for the first database, which always exists. */
    bool is_first = q->database != NULL && q->database[0] == '\0';

    if (q->database != NULL && !is_first) {
        struct search s = search_for(q->database);

        search_databases(&s, q, false);
        if (!s.may_exist && !is_in_events(q, NULL, search_ms)) {
            report(&s, "database", warn, user);
            return;
        }
    }
    for (size_t i = 0; i < q->n_tables; i++) {
        struct search s = search_for(q->tables[i]);

        if (is_first) {
            search_schema(&s, q->path);
        } else {
            search_databases(&s, q, true);
        }
        if (!s.may_exist && !is_in_events(q, s.wanted, search_ms)) {
            report(&s, "table", warn, user);
        }
    }
}
