#include "ext/conn/early_rows.h"

#include <sqlite3ext.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>

#include "ext/conn/lost_transaction.h"
#include "ext/conn/private_conn.h"
#include "ext/conn/rerun.h"
#include "vfs/file/statements.h"
#include "vfs/util/pointer.h"

#define LISTINGS_MAX 32U
#define AT_ENCODING (59 - HEADER_LASTING) /* in dfile.lasting; 1 is UTF-8 */

/* The listing of one of the program's statements. */
struct known_listing {
    const sqlite3_stmt *stmt; /* NULL: the place is free */
    uint64_t text;            /* the hash of its SQL */
    int n_compiled;           /* how often SQLite had compiled it again */
    uint64_t listing;
};

/* Made for a connection's first comparison. */
struct early_rows {
    struct dfile *file;
    struct private_conn *private_conn;
    sqlite3_stmt *query; /* the query that has not waited, or NULL */
    struct rerun rows;   /* its rows, as the private connection got them, */
    size_t rows_seen;    /* and how far the program has come in them */
    struct known_listing listings[LISTINGS_MAX];
};

static struct known_listing *place_of(struct early_rows *e, const sqlite3_stmt *stmt)
{
    return &e->listings[pointer_list(stmt) % LISTINGS_MAX];
}

/* ---- the comparison ---- */

/* Returns 0 if the query is not portable. */
static uint64_t listing_of(struct conn *c, sqlite3_stmt *stmt)
{
    struct early_rows *e = c->early_rows;
    struct known_listing *known = place_of(e, stmt);
    struct known_listing now = {
        .stmt = stmt,
        .text = XXH3_64bits(e->rows.sql, strlen(e->rows.sql)),
        .n_compiled = c->lib->api->stmt_status(stmt, SQLITE_STMTSTATUS_REPREPARE, 0),
    };

    if (known->stmt == stmt && known->text == now.text && known->n_compiled == now.n_compiled) {
        return known->listing;
    }

    /* SQLite may be in the middle of a read here. It has the schema, so it compiles and lists without touching a page. */
    c->inside = true;
    now.listing = rerun_listing(c->lib, c->db, &e->rows);
    c->inside = false;
    *known = now;
    return now.listing;
}

static bool may_compare(struct conn *c, struct dfile *f)
{
    sqlite3_file *main_file = NULL;

    if (c->inside || !c->lib->reports_blobs || f->maybe_off || file_has_journal(f)) {
        return false;
    }
    c->lib->api->file_control(c->db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&main_file);
    return file_of(main_file) == f && statements_only_running(c->lib, c->db) == c->offered;
}

static bool prepare_to_compare(struct conn *c, struct dfile *f)
{
    if (c->early_rows == NULL) {
        c->early_rows = calloc(1, sizeof *c->early_rows);
    }
    if (c->early_rows == NULL) {
        return false;
    }
    if (c->early_rows->private_conn == NULL) {
        c->early_rows->file = f;
        c->early_rows->private_conn = private_conn_get(f);
    }
    return c->early_rows->private_conn != NULL;
}

/* It is early_answer.compare. */
static bool compare(void *conn, struct dfile *f)
{
    struct conn *c = conn;
    struct early_rows *e;
    uint64_t listing;

    if (!may_compare(c, f) || !prepare_to_compare(c, f)) {
        return false;
    }
    e = c->early_rows;
    rerun_forget(c->lib, &e->rows);
    rerun_begin(c->lib, &e->rows, c->offered);
    e->rows.takes_text = f->lasting[AT_ENCODING] == 1;
    listing = e->rows.sql != NULL ? listing_of(c, c->offered) : 0;
    if (listing == 0 || !speculation_pin_committed(f) || !private_conn_compare(e->private_conn, f, &e->rows, listing)) {
        rerun_forget(c->lib, &e->rows);
        return false;
    }
    e->query = c->offered;
    e->rows_seen = 0;
    conn_trace_rows(c, ROWS_FOR_EARLY_ROWS, true);
    return true;
}

/* ---- the statements ---- */

static void withdraw_offer(struct conn *c)
{
    c->offered = NULL;
    for (struct dfile *f = c->files; f != NULL; f = f->next) {
        speculation_offer_early(f, NULL, NULL);
    }
}

void early_rows_statement(struct conn *c, sqlite3_stmt *stmt)
{
    if (c->offered != NULL) {
        withdraw_offer(c);
    }

    /* A new statement may reuse the address and the text of a finalized one. */
    if (c->early_rows != NULL && c->lib->api->stmt_status(stmt, SQLITE_STMTSTATUS_RUN, 0) == 0) {
        place_of(c->early_rows, stmt)->stmt = NULL;
    }
}

void early_rows_offer(struct conn *c, sqlite3_stmt *stmt)
{
    if (c->files->has_turn && c->files->next == NULL) {
        c->offered = stmt;
        speculation_offer_early(c->files, compare, c);
    }
}

/* The hook cannot make a row fail. After the rollback, whatever is read next has to come from the file, which refuses it. */
static void wait_or_roll_back(struct conn *c, struct dfile *f)
{
    withdraw_offer(c);
    if (speculation_wait(f, false) != DUST_OK) {
        lost_transaction_abandon(c);
        c->lib->api->db_release_memory(c->db);
        c->lib->api->interruptx(c->db);
    }
}

void early_rows_row(struct conn *c, sqlite3_stmt *stmt)
{
    struct early_rows *e = c->early_rows;
    bool is_foreseen;

    if (e == NULL || e->query == NULL || e->file->speculation.read_seq == 0) {
        return;
    }
    if (stmt == e->query) {
        is_foreseen = rerun_find_row(c->lib, &e->rows, &e->rows_seen, stmt);
    } else {
        is_foreseen = c->lib->api->sql(stmt) != NULL; /* a BLOB has no text, and any other statement has waited */
    }
    if (!is_foreseen) {
        wait_or_roll_back(c, e->file);
    }
}

static void forget_query(struct conn *c)
{
    c->early_rows->query = NULL;
    rerun_forget(c->lib, &c->early_rows->rows);
}

void early_rows_end(struct conn *c, sqlite3_stmt *stmt)
{
    const sqlite3_api_routines *api = c->lib->api;

    if (c->offered == stmt) {
        withdraw_offer(c);
    }
    if (c->early_rows == NULL || c->early_rows->query != stmt) {
        return;
    }
    forget_query(c);
    conn_trace_rows(c, ROWS_FOR_EARLY_ROWS, false);

    /* The program is resetting a query that stands on a row. It holds its pages until that is done. One that has
     * failed may still count a row, and a reset would erase its error. */
    if (api->stmt_busy(stmt) && api->data_count(stmt) > 0) {
        c->inside = true;
        api->reset(stmt);
        c->inside = false;
    }
    api->db_release_memory(c->db);
}

void early_rows_closing(struct conn *c, const struct dfile *f)
{
    if (c->early_rows != NULL && c->early_rows->file == f) {
        forget_query(c);
        private_conn_put(c->early_rows->private_conn);
        free(c->early_rows);
        c->early_rows = NULL;
    }
}

void early_rows_forked(struct conn *c)
{
    withdraw_offer(c);
    if (c->early_rows != NULL) {
        c->early_rows->private_conn = NULL;
    }
}
