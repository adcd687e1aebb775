/* Connections, and the statement hook.
 *
 * The hook is SQLITE_TRACE_STMT and SQLITE_TRACE_PROFILE. Before a statement that may write takes its snapshot, it
 * takes the write turn, waiting up to the connection's busy timeout; so that the snapshot is the head, and writers
 * queue instead of colliding. When the statement ends and has written nothing, the turn goes back. Between, the
 * statement's text is kept for the log (recording.h).
 *
 * With transactions=immediate, the first query of a transaction takes the write lock in the same way. A query may also
 * have to wait for an earlier transaction to commit (queries.h).
 *
 * All of this only makes things better: a host program with a static SQLite may take the trace hook for itself
 * (program_trace.h), and then the file methods do without (vfs/file/file.c). */
#include "ext/conn/conn.h"

#include <pthread.h>
#include <sqlite3ext.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "ext/conn/admin.h"
#include "ext/conn/answers.h"
#include "ext/conn/attached.h"
#include "ext/conn/auto_mode.h"
#include "ext/conn/checkpoint_pragma.h"
#include "ext/conn/early_rows.h"
#include "ext/conn/last_failure.h"
#include "ext/conn/lost_transaction.h"
#include "ext/conn/private_conn.h"
#include "ext/conn/program_trace.h"
#include "ext/conn/queries.h"
#include "ext/conn/savepoint.h"
#include "ext/conn/vacuum.h"
#include "ext/util/pragma.h"
#include "ext/util/target.h"
#include "vfs/file/forked.h"
#include "vfs/util/pointer.h"

static struct {
    pthread_mutex_t mutex;
    struct conn *lists[POINTER_LISTS]; /* by the connection */
} conns = {.mutex = PTHREAD_MUTEX_INITIALIZER};

struct conn *conn_find(sqlite3 *db)
{
    struct conn *c;

    pthread_mutex_lock(&conns.mutex);
    for (c = conns.lists[pointer_list(db)]; c != NULL && c->db != db; c = c->next) {
    }
    pthread_mutex_unlock(&conns.mutex);
    return c;
}

struct conn *conn_of(struct sqlite_lib *lib, sqlite3 *db)
{
    struct conn *c = conn_find(db);

    if (c != NULL) {
        return c;
    }
    c = calloc(1, sizeof *c);
    if (c == NULL) {
        return NULL;
    }
    c->lib = lib;
    c->db = db;
    c->saved_timeout = -1;
    pthread_mutex_lock(&conns.mutex);
    c->next = conns.lists[pointer_list(db)];
    conns.lists[pointer_list(db)] = c;
    pthread_mutex_unlock(&conns.mutex);
    return c;
}

void conn_forget(struct conn *c)
{
    pthread_mutex_lock(&conns.mutex);
    for (struct conn **p = &conns.lists[pointer_list(c->db)]; *p != NULL; p = &(*p)->next) {
        if (*p == c) {
            *p = c->next;
            break;
        }
    }
    pthread_mutex_unlock(&conns.mutex);
    auto_mode_free(c);
    recording_free(c);
    free(c);
}

void conns_forked(void)
{
    pthread_mutex_init(&conns.mutex, NULL);
    private_conns_forked();
    for (unsigned i = 0; i < POINTER_LISTS; i++) {
        for (struct conn *c = conns.lists[i]; c != NULL; c = c->next) {
            early_rows_forked(c);
            for (struct dfile *f = c->files; f != NULL; f = f->next) {
                file_forked(f);
            }
        }
    }
}

/* ---- the hook ---- */

int conn_run(struct conn *c, const char *sql)
{
    int rc;

    c->inside = true;
    rc = c->lib->api->exec(c->db, sql, NULL, NULL, NULL);
    c->inside = false;
    return rc;
}

static int busy_timeout_of(struct conn *c)
{
    int ms;

    c->inside = true;
    ms = pragma_int(c->lib, c->db, "PRAGMA busy_timeout");
    c->inside = false;
    return ms;
}

static bool has_file(struct conn *c, const char *name, sqlite3_file **file)
{
    *file = NULL;
    return c->lib->api->file_control(c->db, name, SQLITE_FCNTL_FILE_POINTER, file) == SQLITE_OK;
}

/* Is the database with this number a temporary one, or a file that is not replicated? */
static bool is_other_database(struct conn *c, int number)
{
    const sqlite3_api_routines *api = c->lib->api;
    const char *name = api->libversion_number() >= 3039000 ? api->db_name(c->db, number) : NULL;

    return number == 1 || (name != NULL && layered_file_of(c->lib, c->db, name) == NULL);
}

/* A CREATE TABLE IF NOT EXISTS mostly has nothing to do, and temporary tables are nobody else's. SQLite does not call that
 * read-only, but the steps tell: it marks the former by a question for the journal mode. (So does a PRAGMA that asks for that of
 * another file; this one's is answered before.) Those of an INSERT, UPDATE or DELETE must not be looked at: that would make
 * changes() 0, which the statement itself may use. */
static bool steps_write_nothing_here(struct conn *c, const char *sql)
{
    const sqlite3_api_routines *api = c->lib->api;
    bool elsewhere = false, here = false;
    sqlite3_stmt *ops = NULL;
    char *explain;

    c->inside = true;
    explain = api->mprintf("EXPLAIN %s", sql);
    if (explain != NULL && api->prepare_v2(c->db, explain, -1, &ops, NULL) == SQLITE_OK) {
        while (api->step(ops) == SQLITE_ROW) {
            const char *opcode = (const char *)api->column_text(ops, 1);
            bool begins = opcode != NULL && strcmp(opcode, "Transaction") == 0 && api->column_int(ops, 3) != 0;
            bool is_other = begins && is_other_database(c, api->column_int(ops, 2));

            here = here || (begins && !is_other);
            elsewhere = elsewhere || is_other || (opcode != NULL && strcmp(opcode, "JournalMode") == 0);
        }
    }
    api->finalize(ops);
    api->free(explain);
    c->inside = false;
    return elsewhere && !here;
}

/* The temporary database is there as soon as a statement is prepared that needs it. */
static bool is_only_file(struct conn *c, const struct dfile *f)
{
    const sqlite3_api_routines *api = c->lib->api;
    sqlite3_file *file;

    return api->libversion_number() >= 3039000 && api->db_name(c->db, 2) == NULL && !has_file(c, "temp", &file) &&
           has_file(c, NULL, &file) && file_of(file) == f;
}

static bool has_table(struct conn *c, const char *schema, const char *table)
{
    const sqlite3_api_routines *api = c->lib->api;
    sqlite3_file *file;

    return has_file(c, schema, &file) && api->table_column_metadata != NULL &&
           api->table_column_metadata(c->db, schema, table, NULL, NULL, NULL, NULL, NULL, NULL) == SQLITE_OK;
}

/* The first database that has this table, in the order in which SQLite looks. NULL: none. */
static const char *schema_of(struct conn *c, const char *table)
{
    static const char *const first[] = {"temp", "main"};
    const sqlite3_api_routines *api = c->lib->api;

    for (int i = 0; i < 2 || api->libversion_number() >= 3039000; i++) {
        const char *name = i < 2 ? first[i] : api->db_name(c->db, i);

        if (name == NULL || has_table(c, name, table)) {
            return name;
        }
    }
    return NULL;
}

static bool changes_schema(const char *sql)
{
    return begins_with(sql, "CREATE") || begins_with(sql, "DROP") || begins_with(sql, "ALTER") ||
           begins_with(sql, "ANALYZE") || begins_with(sql, "REINDEX");
}

/* Does it write to another database only: a temporary one, or another file? That is nobody else's affair,
 * however long it takes. A write that is not recognized as one here gets the turn late. */
static bool writes_elsewhere(struct conn *c, const struct dfile *f, const char *sql)
{
    const char *schema;
    sqlite3_file *file;
    struct target t;

    if (is_only_file(c, f)) {
        return false;
    }
    if (target_of(sql, &t)) {
        schema = t.schema[0] != '\0' ? t.schema : schema_of(c, t.table);
        return schema != NULL && has_file(c, schema, &file) && file_of(file) != f;
    }
    if (creates(sql, &t) && has_file(c, t.schema, &file) && file_of(file) != f) {
        return true;
    }
    return changes_schema(sql) && steps_write_nothing_here(c, sql);
}

static bool may_be_pragma(const char *sql, const char *name)
{
    if (!may_begin_with(sql, 'P') && !may_begin_with(sql, 'E')) {
        return false;
    }
    sql += strspn(sql, " \t\r\n\f;");
    return strchr("PpEe-/", *sql) != NULL && strcasestr(sql, name) != NULL;
}

/* Take the turn, waiting as long as the connection's busy handler would. */
static void take_turn(struct conn *c, struct dfile *f, const char *sql)
{
    sqlite3_file *temp;
    struct target t;
    int ms;

    if (file_await_turn(f) == DUST_OK) {
        return;
    }
    if ((has_file(c, "temp", &temp) || strcasestr(sql, "EXISTS") != NULL || may_be_pragma(sql, "journal_mode")) &&
        !target_of(sql, &t) && steps_write_nothing_here(c, sql)) {
        file_return_turn(f); /* the place in the queue */
        return;
    }
    ms = busy_timeout_of(c);
    f->waiting.has_timeout = ms > 0;
    if (ms <= 0) {
        (void)waiting_without_timeout(f);
    } else if (file_take_turn(f, (uint32_t)ms) != DUST_OK) {
        /* The time is up: let the statement find the lock taken, and not wait all over again. */
        c->saved_timeout = ms;
        c->lib->api->busy_timeout(c->db, 0);
    }
}

static void for_each_file(struct conn *c, void (*end_mode)(struct sqlite_lib *lib, sqlite3 *db, const char *name))
{
    const sqlite3_api_routines *api = c->lib->api;
    sqlite3_stmt *list = NULL;

    c->inside = true;
    if (api->prepare_v2(c->db, "PRAGMA database_list", -1, &list, NULL) == SQLITE_OK) {
        while (api->step(list) == SQLITE_ROW) {
            const char *name = (const char *)api->column_text(list, 1);
            struct dfile *f = layered_file_of(c->lib, c->db, name);

            if (f != NULL) {
                f->own_pragma = true;
                end_mode(c->lib, c->db, name);
                f->own_pragma = false;
            }
        }
    }
    api->finalize(list);
    c->inside = false;
}

/* SQLite asks the main database whether PRAGMA locking_mode=EXCLUSIVE may be, and then makes every attached one so, and
 * every one that is attached later; journal_mode=OFF, all that are attached. The former is so when the PRAGMA begins, the latter
 * when it has ended. */
static void end_modes(struct conn *c, const char *sql)
{
    if (c->maybe_exclusive || may_be_pragma(sql, "locking_mode")) {
        for_each_file(c, pragma_normal_locking);
    }
    for (struct dfile *f = c->files; f != NULL; f = f->next) {
        if (f->maybe_off) {
            for_each_file(c, pragma_enable_journal);
            break;
        }
    }
    c->maybe_exclusive = false;
    for (struct dfile *f = may_be_pragma(sql, "journal_mode") ? c->files : NULL; f != NULL; f = f->next) {
        f->maybe_off = !f->adopted && !f->saw_journal_mode;
        f->saw_journal_mode = false;
    }
}

/* Speculative reads need a write transaction, because only its COMMIT can fail. PRAGMA incremental_vacuum begins one, and
 * changes nothing unless auto_vacuum is incremental. PRAGMA schema_version takes the snapshot first: if that read fails, the
 * program's transaction stays open, whereas a failed write would roll it back. */
static void begin_writing(struct conn *c, const struct dfile *f)
{
    const sqlite3_api_routines *api = c->lib->api;
    sqlite3_file *file;
    int rc;

    if (!has_file(c, NULL, &file) || file_of(file) != f) {
        return;
    }
    c->inside = true;
    rc = api->exec(c->db, "PRAGMA main.schema_version", NULL, NULL, NULL);
    if (rc == SQLITE_OK && pragma_int(c->lib, c->db, "PRAGMA main.auto_vacuum") != 2) {
        api->exec(c->db, "PRAGMA main.incremental_vacuum", NULL, NULL, NULL);
    }
    if (api->get_autocommit(c->db) != 0) { /* SQLite has rolled back: the next statements must not commit one by one */
        api->exec(c->db, "BEGIN", NULL, NULL, NULL);
        rc = SQLITE_INTERRUPT;
    }
    c->inside = false;
    if (rc == SQLITE_INTERRUPT) {
        api->interruptx(c->db);
    }
}

/* transactions=immediate. PRAGMAs and calls of dust's functions are skipped: most read no table, and some of those
 * functions need the write lock themselves. If such a statement does read a table, xLock takes the lock. */
static void lock_before_query(struct conn *c, sqlite3_stmt *stmt, const char *sql)
{
    struct dfile *f = c->files;

    if (!file_locks_before_read(f) || f->next != NULL || c->writer != NULL || c->locker != NULL ||
        (may_be_pragma(sql, "pragma") && !f->upgrade.locks_early) || strcasestr(sql, "dust_") != NULL) {
        f->upgrade.locks_early = false;
        return;
    }
    c->locker = stmt;
    take_turn(c, f, sql);
    auto_mode_locked_early(c);
    if (f->has_turn && f->options.immediate && f->options.speculative_reads) {
        begin_writing(c, f);
    }
}

/* SQLite tells of a trigger, and of a statement within another one, by a comment of its own making; but a program's
 * statement may begin with a comment, too. */
static bool is_inner(struct conn *c, sqlite3_stmt *stmt, const char *sql)
{
    return sql[0] == '-' && sql[1] == '-' && sql != c->lib->api->sql(stmt);
}

/* Plain SQLite keeps the transaction when COMMIT finds the database locked, and programs roll it back then. Some take the error of
 * a ROLLBACK that finds none for a transaction that is still open, and begin no other any more (JDBC, PDO before 8.4). */
static void have_something_to_roll_back(struct conn *c, const char *sql)
{
    if (c->rollback_due && is_rollback(sql) && c->lib->api->get_autocommit(c->db) != 0) {
        conn_run(c, "BEGIN");
    }
    c->rollback_due = false;
}

/* A RELEASE that was to commit, and could not: SQLite has rolled back, but keeps the savepoint. Another RELEASE, as of
 * a program that tries again when the database is locked, would be an "ok" for nothing. */
static void end_savepoint(struct conn *c)
{
    bool undone = false;

    for (struct dfile *f = c->files; f != NULL; f = f->next) {
        undone = undone || f->undone;
        f->undone = false;
    }
    if (undone && c->lib->api->get_autocommit(c->db) == 0) {
        savepoint_end(c);
    }
}

static void on_statement(struct conn *c, sqlite3_stmt *stmt, const char *sql)
{
    const sqlite3_api_routines *api = c->lib->api;
    struct dfile *f = c->files;
    bool rows, reads_only, writes_here, sets_mode = false;

    if (c->inside || f == NULL || sql == NULL) { /* no text: an inner statement's, for which there was no room */
        return;
    }
    early_rows_statement(c, stmt);
    for (struct dfile *g = f; g != NULL; g = g->next) {
        if (g->naming_wal) {
            return; /* dust's own statement */
        }
        sets_mode = sets_mode || g->saw_journal_mode;
        g->undone = false; /* by what was no statement: a backup into it that was given up */
        file_drop_torn_pages(g);
    }
    if (c->savepoint_due && !is_inner(c, stmt, sql)) {
        savepoint_end_before(c, sql);
    }
    if (may_begin_with(sql, 'R') && !is_inner(c, stmt, sql)) {
        c->release = stmt;
    }
    if (!is_inner(c, stmt, sql) && lost_transaction_before(c, stmt, sql)) {
        for_each_file(c, pragma_begin_read);
    }
    have_something_to_roll_back(c, sql);
    end_modes(c, sql);
    if (is_inner(c, stmt, sql)) {
        auto_mode_nested(c);
        queries_begin_nested(c, stmt, sql);
        return;
    }
    recording_begin_statement(c, sql);
    if (auto_mode_is_on(c)) {
        auto_mode_statement(c, stmt, sql);
    }
    if (f->next != NULL && attached_begin_statement(f, stmt, sql)) {
        for_each_file(c, attached_inspect);
    }
    vacuum_set_page_size(c, sql);
    if (may_be_pragma(sql, "wal_checkpoint")) {
        checkpoint_pragma_begin(c, sql);
    }
    rows = api->column_count(stmt) > 0;
    reads_only = api->stmt_readonly(stmt);
    /* If the connection has several members attached, the hook cannot tell which one a statement writes to. */
    writes_here = !reads_only && f->next == NULL && !writes_elsewhere(c, f, sql);
    if (rows && reads_only) {
        lock_before_query(c, stmt, sql);
        early_rows_offer(c, stmt);
    }
    if (rows && (!writes_here || may_be_pragma(sql, "pragma"))) {
        queries_begin(c, stmt, sql);
    } else {
        queries_begin_write(c, stmt, sql);
        answers_begin(c, stmt, sql);
    }
    if (!writes_here || c->writer != NULL) {
        return;
    }
    if (may_be_pragma(sql, "wal_checkpoint") || (sets_mode && may_be_pragma(sql, "journal_mode"))) {
        return; /* it writes nothing, and a program that does not care for the row leaves it unfinished */
    }
    if (is_vacuum_into(sql)) {
        return; /* nor does this, and it takes its time */
    }
    c->writer = stmt;
    take_turn(c, f, sql);
    recording_add(c, stmt, sql);
    if (rows && may_be_pragma(sql, "pragma")) {
        queries_begin(c, stmt, sql); /* again, now that it holds the write lock */
    }
}

static void on_end(struct conn *c, sqlite3_stmt *stmt)
{
    if (!c->inside) {
        early_rows_end(c, stmt);
        answers_end(c, stmt);
        end_savepoint(c);
        lost_transaction_check(c, stmt);
    }
    c->release = c->release == stmt ? NULL : c->release;
    queries_end(c, stmt);
    if (c->writer != stmt && c->locker != stmt) {
        if (!c->inside && c->files != NULL && c->files->before_read) {
            file_return_turn(c->files); /* a COMMIT does not unlock the file while a query is unfinished */
        }
        return;
    }
    c->writer = c->writer == stmt ? NULL : c->writer;
    c->locker = c->locker == stmt ? NULL : c->locker;
    if (c->files != NULL) {
        file_return_turn(c->files);
    }
    if (c->saved_timeout >= 0) {
        c->lib->api->busy_timeout(c->db, c->saved_timeout);
        c->saved_timeout = -1;
    }
}

static int on_trace(unsigned event, void *ctx, void *p, void *x)
{
    struct conn *c = ctx;

    if (answers_handle_event(c, event)) {
        return 0;
    }
    program_trace_call(c, event, p, x);
    switch (event) {
    case SQLITE_TRACE_STMT:
        if (!c->inside && x != NULL && !is_inner(c, p, x)) {
            admin_statement(c, p, x);
            last_failure_note_statement(c, x);
        }
        on_statement(c, p, x);
        if (!c->inside && c->files != NULL && x != NULL && !is_inner(c, p, x)) {
            waiting_note_statement(c->files, x);
            if (c->reads != NULL && !c->lib->api->stmt_readonly(p)) {
                auto_mode_before_write(c, x);
            }
        }
        break;
    case SQLITE_TRACE_ROW:
        if (!c->inside && c->rows_reasons != 0) {
            queries_row(c, p);
            early_rows_row(c, p);
            auto_mode_row(c, p);
        }
        break;
    case SQLITE_TRACE_PROFILE:
        on_end(c, p);
        if (!c->inside && auto_mode_is_on(c)) {
            auto_mode_ended(c, p);
        }
        if (!c->inside && c->has_lost) {
            lost_transaction_after(c);
        }
        break;
    default:
        break;
    }
    return 0;
}

void conn_set_hook(struct conn *c)
{
    unsigned events = SQLITE_TRACE_STMT | SQLITE_TRACE_PROFILE | (c->rows_reasons != 0 ? SQLITE_TRACE_ROW : 0);

    c->lib->api->trace_v2(c->db, events | c->program_trace.events, on_trace, c);
}

void conn_trace_rows(struct conn *c, enum rows_reason reason, bool on)
{
    unsigned before = c->rows_reasons;

    c->rows_reasons = on ? before | reason : before & ~(unsigned)reason;
    if (c->rows_reasons != before) {
        conn_set_hook(c);
    }
}

static const char *first_path(const struct dfile *f)
{
    return f->db->first != NULL ? f->db->first->path : f->db->path;
}

void conn_share_tokens(struct conn *c)
{
    for (struct dfile *f = c->files; c->locks.file != NULL && f != NULL; f = f->next) {
        if (strcmp(first_path(f), first_path(c->locks.file)) == 0) {
            f->held = c->locks.file->held;
        }
    }
}

/* ---- for the VFS ---- */

void conn_connected(struct sqlite_lib *lib, struct dfile *f, sqlite3 *db)
{
    struct conn *c = conn_of(lib, db);

    if (c == NULL) {
        return; /* without the hook then */
    }
    recording_free(c); /* its places are in the text of the file that was first */
    f->next = c->files;
    c->files = f;
    conn_share_tokens(c);
    c->maybe_exclusive = true;
    if (!c->hooked && lib->api->trace_v2 != NULL) {
        conn_set_hook(c);
        c->hooked = true;
    }
}

struct dfile *conn_files(struct sqlite_lib *lib, sqlite3 *db)
{
    struct conn *c = conn_find(db);

    (void)lib;
    return c != NULL ? c->files : NULL;
}

/* The main file of a connection is closed last, when the connection is going away; an attached one earlier. */
void conn_closing(struct sqlite_lib *lib, struct dfile *f)
{
    struct conn *c = f->conn != NULL ? conn_find(f->conn) : NULL;

    (void)lib;
    if (c == NULL) {
        return;
    }
    early_rows_closing(c, f);
    recording_free(c);
    if (f == c->locks.file) {
        c->locks.end(c);
    }
    for (struct dfile **p = &c->files; *p != NULL; p = &(*p)->next) {
        if (*p == f) {
            *p = f->next;
            break;
        }
    }
    if (c->files == NULL) {
        c->writer = c->locker = c->unguarded = c->interrupted = c->answering = c->offered = NULL;
        if (!c->end_told) { /* nothing else would forget it: it was open before dust was loaded, say */
            if (c->hooked) {
                program_trace_restore(c);
            }
            conn_forget(c);
        }
    }
}
