#include "tools/changes/undo/attempt.h"

#include <stdarg.h>
#include <string.h>

#include "tools/changes/diff/value_text.h"

int conflict(struct attempt *a, const char *format, ...)
{
    uint64_t i = a->outcome->n_conflicts++;
    va_list ap;

    if (i < CONFLICTS_KEPT) {
        va_start(ap, format);
        vsnprintf(a->outcome->conflicts[i], ERR_TEXT_MAX, format, ap);
        va_end(ap);
    }
    return DUST_OK;
}

int row_conflict(
    struct attempt *a, const struct changed_table *t, const struct row *row, const char *why, struct err *e)
{
    sqlite3_str *text = sqlite3_str_new(NULL);
    int rv = append_brief_key(text, row, e);
    char *key = sqlite3_str_finish(text);

    rv = rv == DUST_OK && key == NULL ? out_of_memory(e) : rv;
    rv = rv == DUST_OK ? conflict(a, "%s %.300s: %s", t->name, key, why) : rv;
    sqlite3_free(key);
    return rv;
}

int attempt_failure(const struct attempt *a, struct err *e)
{
    static const char *const missing[] = {
        "no such collation", "no such function", "unknown function", "no such module", "tokenizer"};
    int rv = sql_failure(a->db, e);

    for (size_t i = 0; rv == DUST_REFUSED && i < sizeof missing / sizeof *missing; i++) {
        if (strstr(sqlite3_errmsg(a->db), missing[i]) != NULL) {
            err_add(e, ". Only your application has that, so print the statements with --sql and run them there");
            break;
        }
    }
    return rv;
}

static int prepare(struct attempt *a, sqlite3_stmt **out, struct err *e, const char *format, va_list ap)
{
    char *sql = sqlite3_mprintf("%s %z", a->mark, sqlite3_vmprintf(format, ap));
    int rc = sql != NULL ? sqlite3_prepare_v2(a->db, sql, -1, out, NULL) : SQLITE_NOMEM;

    sqlite3_free(sql);
    return rc == SQLITE_NOMEM || (rc == SQLITE_OK && *out == NULL) ? out_of_memory(e)
           : rc != SQLITE_OK                                       ? attempt_failure(a, e)
                                                                   : DUST_OK;
}

int attempt_prepare(struct attempt *a, sqlite3_stmt **out, struct err *e, const char *format, ...)
{
    va_list ap;
    int rv;

    va_start(ap, format);
    rv = prepare(a, out, e, format, ap);
    va_end(ap);
    return rv;
}

int attempt_run(struct attempt *a, struct err *e, const char *format, ...)
{
    sqlite3_stmt *stmt = NULL;
    va_list ap;
    int rv, rc;

    va_start(ap, format);
    rv = prepare(a, &stmt, e, format, ap);
    va_end(ap);
    rc = rv == DUST_OK ? sqlite3_step(stmt) & 0xff : SQLITE_DONE;
    if (rc == SQLITE_CONSTRAINT && !sqlite3_get_autocommit(a->db)) {
        conflict(a, "%.300s: %s", sqlite3_sql(stmt) + strlen(a->mark) + 1, sqlite3_errmsg(a->db));
    } else if (rc != SQLITE_DONE) {
        rv = attempt_failure(a, e);
    }
    sqlite3_finalize(stmt);
    return rv;
}
