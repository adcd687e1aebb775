#include "vfs/file/statements.h"

#include <ctype.h>
#include <sqlite3ext.h>
#include <stddef.h>
#include <string.h>

#include "vfs/util/first_word.h"

static bool is_running(const sqlite3_api_routines *api, sqlite3 *conn, bool queries_only)
{
    for (sqlite3_stmt *s = api->next_stmt(conn, NULL); s != NULL; s = api->next_stmt(conn, s)) {
        if (api->stmt_busy(s) && (!queries_only || (api->stmt_readonly(s) && api->column_count(s) > 0))) {
            return true;
        }
    }
    return false;
}

bool statements_any_is_running(const struct sqlite_lib *lib, sqlite3 *conn)
{
    return is_running(lib->api, conn, false);
}

unsigned statements_count_running(const struct sqlite_lib *lib, sqlite3 *conn)
{
    unsigned count = 0;

    for (sqlite3_stmt *s = lib->api->next_stmt(conn, NULL); s != NULL; s = lib->api->next_stmt(conn, s)) {
        count += lib->api->stmt_busy(s) != 0;
    }
    return count;
}

sqlite3_stmt *statements_only_running(const struct sqlite_lib *lib, sqlite3 *conn)
{
    sqlite3_stmt *found = NULL;

    for (sqlite3_stmt *s = lib->api->next_stmt(conn, NULL); s != NULL; s = lib->api->next_stmt(conn, s)) {
        if (!lib->api->stmt_busy(s)) {
            continue;
        }
        if (found != NULL) {
            return NULL;
        }
        found = s;
    }
    return found;
}

uint64_t statements_fingerprint(const struct sqlite_lib *lib, sqlite3 *conn, const sqlite3_stmt *except)
{
    uint64_t sum = 0;

    for (sqlite3_stmt *s = lib->api->next_stmt(conn, NULL); s != NULL; s = lib->api->next_stmt(conn, s)) {
        if (s != except && lib->api->stmt_busy(s) && lib->api->sql(s) != NULL) {
            sum += (uintptr_t)s * (1 + (uint64_t)lib->api->stmt_status(s, SQLITE_STMTSTATUS_RUN, 0));
        }
    }
    return sum;
}

bool statements_query_is_running(const struct sqlite_lib *lib, sqlite3 *conn)
{
    return is_running(lib->api, conn, true);
}

bool statements_write_is_running(const struct sqlite_lib *lib, sqlite3 *conn)
{
    for (sqlite3_stmt *s = lib->api->next_stmt(conn, NULL); s != NULL; s = lib->api->next_stmt(conn, s)) {
        if (lib->api->stmt_busy(s) && !lib->api->stmt_readonly(s)) {
            return true;
        }
    }
    return false;
}

bool statements_vacuum_is_running(const struct sqlite_lib *lib, sqlite3 *conn)
{
    for (sqlite3_stmt *s = lib->api->next_stmt(conn, NULL); s != NULL; s = lib->api->next_stmt(conn, s)) {
        if (lib->api->stmt_busy(s) && lib->api->sql(s) != NULL && first_word_is(lib->api->sql(s), "VACUUM")) {
            return true;
        }
    }
    return false;
}

/* SQLite lists the newest statement first. It lists a query before it loads the schema for it, and gives it its text last. */
bool statements_only_prepare_query(const struct sqlite_lib *lib, sqlite3 *conn)
{
    sqlite3_stmt *newest = lib->api->next_stmt(conn, NULL);

    return newest != NULL && lib->api->sql(newest) == NULL && !statements_any_is_running(lib, conn);
}

/* Has it a word that begins with dust_, and is no call of a function? */
static bool names_dusts_table(const char *sql)
{
    for (const char *word = sql; (word = strcasestr(word, "dust_")) != NULL; word++) {
        const char *end = word;

        while (isalnum((unsigned char)*end) || *end == '_') {
            end++;
        }
        if (*end != '(' && (word == sql || !(isalnum((unsigned char)word[-1]) || word[-1] == '_'))) {
            return true;
        }
    }
    return false;
}

static bool may_only_show_status(const char *sql)
{
    return sql != NULL && names_dusts_table(sql) && strcasestr(sql, "sqlite_") == NULL &&
           strcasestr(sql, "pragma") == NULL;
}

bool statements_may_only_show_status(const struct sqlite_lib *lib, sqlite3 *conn)
{
    const sqlite3_api_routines *api = lib->api;

    for (sqlite3_stmt *s = api->next_stmt(conn, NULL); s != NULL; s = api->next_stmt(conn, s)) {
        if (api->stmt_busy(s) && !(api->stmt_readonly(s) && may_only_show_status(api->sql(s)))) {
            return false;
        }
    }
    return api->get_autocommit(conn) != 0 && statements_any_is_running(lib, conn);
}

sqlite3_stmt *statements_running_write(const struct sqlite_lib *lib, sqlite3 *conn)
{
    const sqlite3_api_routines *api = lib->api;

    for (sqlite3_stmt *s = api->next_stmt(conn, NULL); s != NULL; s = api->next_stmt(conn, s)) {
        if (api->stmt_busy(s) && !api->stmt_readonly(s) && api->sql(s) != NULL) {
            return s;
        }
    }
    return NULL;
}

void statements_note_restore(const struct sqlite_lib *lib, sqlite3 *conn, struct sqltext *text)
{
    if (text->len == 0 && conn != NULL && !statements_any_is_running(lib, conn)) {
        sqltext_add(text, "/* load or restore: the database was replaced by /db/load, /boot or the backup API */");
    }
}
