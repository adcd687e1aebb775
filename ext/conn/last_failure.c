#include "ext/conn/last_failure.h"

#include <sqlite3ext.h>
#include <string.h>

#include "ext/util/target.h"

enum { FIRST_ATTACHED = 2 }; /* after main and temp */

void last_failure_begin_attempt(struct conn *c)
{
    for (struct dfile *f = c->files; f != NULL; f = f->next) {
        f->is_last_recent = false;
        f->n_commits = 0;
    }
}

bool last_failure_is_question(const char *sql)
{
    return begins_with(sql, "SELECT") && strcasestr(sql, "dust_failure(") != NULL;
}

void last_failure_note_statement(struct conn *c, const char *sql)
{
    for (struct dfile *f = c->files; f != NULL; f = f->next) {
        f->is_last_recent = f->is_last_recent && (is_rollback(sql) || last_failure_is_question(sql));
    }
}

static bool is_text_of(const struct conn *c, const char *message, int rc)
{
    const char *text = c->lib->api->errstr(rc);

    return strncmp(message, text, strlen(text)) == 0;
}

/* Is it one of the errors by which dust's failures reach a program? */
static bool may_come_from_dust(const struct conn *c, const char *message)
{
    static const int codes[] = {SQLITE_BUSY, SQLITE_NOMEM, SQLITE_READONLY, SQLITE_INTERRUPT, SQLITE_IOERR,
        SQLITE_CORRUPT, SQLITE_FULL, SQLITE_CANTOPEN, SQLITE_TOOBIG, SQLITE_NOTADB};

    for (size_t i = 0; i < sizeof codes / sizeof codes[0]; i++) {
        if (is_text_of(c, message, codes[i])) {
            return true;
        }
    }
    return false;
}

/* The file with the newest recent error, or NULL. */
static const struct dfile *failed_file(const struct conn *c)
{
    const struct dfile *newest = NULL;

    for (const struct dfile *f = c->files; f != NULL; f = f->next) {
        if (f->is_last_recent && (newest == NULL || f->last_us > newest->last_us)) {
            newest = f;
        }
    }
    return newest;
}

static unsigned count_commits(const struct conn *c)
{
    unsigned count = 0;

    for (const struct dfile *f = c->files; f != NULL; f = f->next) {
        count += f->n_commits;
    }
    return count;
}

/* True also if that cannot be told. */
static bool has_attached_database(struct conn *c)
{
    const sqlite3_api_routines *api = c->lib->api;
    sqlite3_stmt *list = NULL;
    bool was_inside = c->inside;
    int rc;

    c->inside = true;
    rc = api->prepare_v2(c->db, "PRAGMA database_list", -1, &list, NULL);
    if (rc == SQLITE_OK) {
        do {
            rc = api->step(list);
        } while (rc == SQLITE_ROW && api->column_int(list, 0) < FIRST_ATTACHED);
    }
    api->finalize(list);
    c->inside = was_inside;
    return rc != SQLITE_DONE;
}

/* Has the transaction failed for a reason that may pass? `f` may be NULL. */
static bool is_transient(const struct conn *c, const struct dfile *f, const char *message)
{
    if (is_text_of(c, message, SQLITE_BUSY)) {
        return true;
    }
    if (f == NULL) {
        return false;
    }

    /* The statement hook has only these two codes to refuse a result with (answers.h). */
    if (is_text_of(c, message, SQLITE_INTERRUPT) || is_text_of(c, message, SQLITE_NOMEM)) {
        return (sqlite_code(f->last.code) & 0xff) == SQLITE_BUSY;
    }

    /* Without a commit that may be stored, this is a transaction that changed nothing. */
    return f->last.code == DUST_UNKNOWN && is_text_of(c, message, SQLITE_IOERR);
}

struct last_failure last_failure_judge(struct conn *c, const char *message)
{
    const struct dfile *f = may_come_from_dust(c, message) ? failed_file(c) : NULL;
    struct last_failure failure = {.cause = f != NULL ? f->last.text : NULL};
    unsigned n_commits = count_commits(c);

    if (f != NULL && f->is_last_of_commit && has_attached_database(c)) {
        return failure;
    }
    if (n_commits == 0) {
        failure.may_repeat = is_transient(c, f, message);
    } else if (n_commits == 1 && f != NULL && f->last.code == DUST_UNKNOWN && is_text_of(c, message, SQLITE_IOERR)) {
        failure.unknown = f->unknown;
        failure.unknown_after = f->unknown_after;
    }
    return failure;
}
