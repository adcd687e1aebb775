#include "tools/dust/run/files/skipped.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "tools/dust/common/complain.h"

#define NOTED_MAX 10
#define LOGGED_MAX 5U
#define PUBLISHED "(SELECT path, kind, reason FROM temp.skipped ORDER BY path LIMIT 100)" FIRST_ROWS
#define SUMMARY "SELECT group_concat(hex(path) || kind || reason) FROM "

static void add(struct sync *s, const char *key, enum skip_kind kind, const char *reason, int64_t fingerprint)
{
    sql_run(
        &s->manifest, "REPLACE INTO temp.skipped VALUES(?, ?, ?, ?)", "kiti", key, (int64_t)kind, reason, fingerprint);
    s->has_skipped = s->skipped_may_differ = true;
}

static bool catch_failure(struct sync *s, const char *key, enum skip_kind kind, int64_t fingerprint)
{
    struct err failure = s->error;

    if (!sync_is_path_failure(s)) {
        return false;
    }
    s->error.code = DUST_OK;
    add(s, key, kind, failure.text, fingerprint);
    return true;
}

bool skipped_catch(struct sync *s, const char *key, enum skip_kind kind)
{
    assert(kind == SKIP_UNREADABLE || kind == SKIP_LEFT);
    return catch_failure(s, key, kind, 0);
}

bool skipped_catch_unwritten(struct sync *s, const char *key, int64_t fingerprint)
{
    return catch_failure(s, key, SKIP_UNWRITTEN, fingerprint);
}

void skipped_note(struct sync *s, const char *key, enum skip_kind kind, const char *text)
{
    bool is_listed = sql_run(&s->manifest, "SELECT 1 FROM temp.skipped WHERE path = ?", "k", key);

    if (!is_listed && skipped_count(s, kind) < NOTED_MAX) {
        add(s, key, kind, text, 0);
    }
}

/* Returns whether the last statement has deleted a row. */
static bool note_deletion(struct sync *s)
{
    bool has_deleted = sync_ok(s) && sqlite3_changes(s->manifest.db) != 0;

    s->skipped_may_differ = s->skipped_may_differ || has_deleted;
    return has_deleted;
}

void skipped_forget(struct sync *s, const char *key)
{
    if (s->has_skipped) {
        sql_run(&s->manifest, "DELETE FROM temp.skipped WHERE path = ?", "k", key);
        note_deletion(s);
    }
}

bool skipped_forget_unreadable(struct sync *s, const char *key)
{
    if (!s->has_skipped) {
        return false;
    }
    sql_run(&s->manifest, "DELETE FROM temp.skipped WHERE (path = ?1 OR " BELOW_KEY ") AND kind = ?2", "ki", key,
        (int64_t)SKIP_UNREADABLE);
    return note_deletion(s);
}

bool skipped_is_unreadable(struct sync *s, const char *key)
{
    for (size_t n = strlen(key); s->has_skipped && n > 0; n--) {
        bool is_whole_name = key[n] == '\0' || key[n] == '/';

        if (is_whole_name && sql_run(&s->manifest, "SELECT kind = ? FROM temp.skipped WHERE path = ?", "ib",
                                 (int64_t)SKIP_UNREADABLE, key, n)) {
            return true;
        }
    }
    return false;
}

bool skipped_is_frozen(struct sync *s, const char *key, int64_t fingerprint)
{
    int64_t frozen;

    if (!s->has_skipped) {
        return false;
    }
    frozen = sql_run(&s->manifest, "SELECT fingerprint FROM temp.skipped WHERE path = ?", "k", key);
    if (frozen != 0 && frozen != fingerprint) {
        skipped_forget(s, key);
    }
    return frozen == fingerprint;
}

int64_t skipped_count(struct sync *s, enum skip_kind kind)
{
    if (!s->has_skipped) {
        return 0;
    }
    return sql_run(&s->manifest, "SELECT count(*) FROM temp.skipped WHERE kind = ?", "i", (int64_t)kind);
}

/* Calls `visit` for each skipped path of one kind below a directory, in sorted order. */
void skipped_visit(struct sync *s, const char *top, enum skip_kind kind,
    void (*visit)(struct sync *s, const char *key, void *ctx), void *ctx)
{
    char last[KEY_SIZE];

    snprintf(last, sizeof last, "%s", top);

    /* Each path is found by a query of its own, because `visit` may change the table. */
    while (s->has_skipped && sync_keep_alive(s)) {
        sqlite3_stmt *row = sql_query(&s->manifest,
            "SELECT path FROM temp.skipped WHERE path > ? AND kind = ? ORDER BY path", "ki", last, (int64_t)kind);

        if (row == NULL) {
            return;
        }
        snprintf(last, sizeof last, "%s", sql_text(row, 0));
        sqlite3_reset(row);
        if (path_below(top, last) == NULL) {
            return;
        }
        visit(s, last, ctx);
    }
}

/* ---- the copy in the store ---- */

/* Whether this member's skipped paths differ from those in the store. It compares the lists themselves, because a retry
 * removes a path and adds it again without changing the list. */
bool skipped_has_news(struct sync *s, int64_t token)
{
    sqlite3_stmt *here, *stored;

    if (!s->skipped_may_differ) {
        return false;
    }
    here = sql_query(&s->manifest, SUMMARY PUBLISHED, "");
    stored = sql_query(&s->store, SUMMARY "(SELECT * FROM skipped WHERE member = ? AND token = ? ORDER BY path)", "ii",
        s->member, token);
    if (here != NULL && stored != NULL) {
        s->skipped_may_differ = strcmp(sql_text(here, 0), sql_text(stored, 0)) != 0;
    }
    sqlite3_reset(here);
    sqlite3_reset(stored);
    return s->skipped_may_differ;
}

/* Deletes this member's rows from the store for the paths that it no longer skips for the same reason. */
static void withdraw_old_rows(struct sync *s, int64_t token)
{
    sqlite3_stmt *row = sql_query(
        &s->store, "SELECT path, kind, reason FROM skipped WHERE member = ? AND token = ?", "ii", s->member, token);

    for (; row != NULL; row = sql_next(&s->store, row)) {
        bool is_current =
            sql_run(&s->manifest, "SELECT 1 FROM " PUBLISHED " WHERE path = ? AND kind = ? AND reason = ?", "kit",
                sql_text(row, 0), sqlite3_column_int64(row, 1), sql_text(row, 2));

        if (!is_current) {
            sql_run(&s->store, "DELETE FROM skipped WHERE member = ? AND token = ? AND path = ?", "iik", s->member,
                token, sql_text(row, 0));
        }
    }
}

static void log_path(enum skip_kind kind, const char *reason, int64_t token)
{
    if (kind == SKIP_UNREADABLE && token != 0) {
        log_warning("%s. It is not replicated. Correct that, or leave it out with --files-exclude", reason);
    } else if (kind == SKIP_UNWRITTEN) {
        log_warning("%s. The program would not find the stored one on this machine. See `dust doctor`", reason);
    }
}

/* Brings the store's list of this member's skipped paths up to date, and logs the first few that are new. A row keeps
 * the version that first had it (follow.c). */
void skipped_publish(struct sync *s, int64_t token)
{
    unsigned n_new = 0;
    sqlite3_stmt *row;

    if (!s->skipped_may_differ) {
        return;
    }
    withdraw_old_rows(s, token);
    row = sql_query(&s->manifest, "SELECT * FROM " PUBLISHED, "");
    for (; row != NULL; row = sql_next(&s->manifest, row)) {
        int64_t kind = sqlite3_column_int64(row, 1);

        sql_run(&s->store, "INSERT OR IGNORE INTO skipped VALUES(?, ?, ?, ?, ?, ?)", "iikiit", s->member, token,
            sql_text(row, 0), kind, s->stored.seq, sql_text(row, 2));
        if (sync_ok(s) && sqlite3_changes(s->store.db) != 0 && ++n_new <= LOGGED_MAX) {
            log_path((enum skip_kind)kind, sql_text(row, 2), token);
        }
    }
}
