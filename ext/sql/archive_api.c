#include "ext/sql/archive_api.h"

#include "ext/conn/conn.h"
#include "ext/conn/lookup.h"
#include "ext/member/restoring.h"
#include "ext/sql/archive_host.h"
#include "ext/util/version.h"
#include "vfs/store/commit_time.h"
#include "vfs/util/wall_clock.h"

static int no_member(struct err *e)
{
    return err_set(e, DUST_CLOSED, "the database is not a member of a cluster any more");
}

static struct dfile *file_for(sqlite3 *db)
{
    struct conn *c = conn_find(db);

    return c != NULL ? lookup_file(c) : NULL;
}

/* Sends the request, and gives the answer. *rows is to be freed in any case. */
static int ask(sqlite3 *db, enum archive_call which, const struct pack *request, struct rows *rows,
    struct unpack *answer, struct err *e)
{
    struct conn *c = conn_find(db);
    struct hosted *h = c != NULL ? lookup_member(c) : NULL;
    struct cell argument = {.type = CELL_BLOB, .i = (int64_t)request->n, .text = (char *)request->p};
    const struct rows args = {.cells = &argument, .n = 1, .columns = 1};
    int rv;

    *answer = (struct unpack){.bad = true};
    rv =
        h != NULL ? call_member(h, lookup_file(c), CALL_FUNCTION, &archive_calls[which], &args, rows, e) : no_member(e);
    if (rv == DUST_OK && rows->n == 1) {
        *answer = cell_get_blob(&rows->cells[0]);
    }
    return rv;
}

/* Puts a node_question to the host process. `seq` is a version's number in the page store, or 0 for the head. */
static int ask_version(sqlite3 *db, enum node_question question, uint64_t seq, struct node_version *out, struct err *e)
{
    uint8_t bytes[9];
    struct pack request = {.p = bytes, .room = sizeof bytes};
    struct rows rows = {.n = 0};
    struct unpack answer;
    int rv;

    pack_uint(&request, seq, 8);
    pack_uint(&request, question, 1);
    rv = ask(db, ARCHIVE_CALL_VERSION, &request, &rows, &answer, e);
    if (rv == DUST_OK && !archive_unpack_version(&answer, out)) {
        rv = err_set(e, DUST_CORRUPT, "the member's host process sent a malformed answer");
    }
    rows_free(&rows);
    return rv;
}

static int head(sqlite3 *db, struct node_version *out, struct err *e)
{
    return ask_version(db, NODE_LOG_END, 0, out, e);
}

static int database_head(sqlite3 *db, struct node_version *out, struct err *e)
{
    return ask_version(db, NODE_OWN_VERSION, 0, out, e);
}

static int shared_start(sqlite3 *db, struct node_version *out, struct err *e)
{
    return ask_version(db, NODE_SHARED_START, 0, out, e);
}

/* Fetches the log's records from this cursor on from the host process. */
static int read_log(sqlite3 *db, const struct log_cursor *from, uint8_t *out, size_t *len, struct err *e)
{
    uint8_t bytes[64];
    struct pack request = {.p = bytes, .room = sizeof bytes};
    struct rows rows = {.n = 0};
    struct unpack answer;
    int rv;

    archive_pack_cursor(&request, from);
    rv = ask(db, ARCHIVE_CALL_READ_LOG, &request, &rows, &answer, e);
    if (rv == DUST_OK && (answer.bad || answer.left > LOG_RECORDS_MAX)) {
        rv = err_set(e, DUST_CORRUPT, "the member's host process sent a malformed answer");
    } else if (rv == DUST_OK) {
        memcpy(out, answer.p, answer.left);
        *len = answer.left;
    }
    rows_free(&rows);
    return rv;
}

/* Gives the version and the size of the snapshot that the connection's open transaction reads. */
static int describe_snapshot(sqlite3 *db, struct pinned *out, struct err *e)
{
    struct dfile *f = file_for(db);
    uint64_t now = wall_clock_us();
    int rv;

    if (f == NULL || f->snap.seq == 0) {
        return no_member(e);
    }
    rv = ask_version(db, NODE_OWN_VERSION, f->snap.seq, &out->version, e);
    if (rv == DUST_OK && store_state(f->store) != STORE_LIVE) { /* the number means another version to a new host */
        rv = err_set(e, DUST_AGAIN, "another process has become the member's host");
    }
    out->page_size = f->db->page_size;
    out->n_pages = f->snap.n_pages;

    /* The commit time is not known. Use the present, but no time before a commit that this member has seen. */
    if (rv == DUST_OK && out->version.time_us == 0) {
        out->version.time_us = now > commit_time_newest(f->store) ? now : commit_time_newest(f->store);
    }
    return rv;
}

/* Reads `count` whole pages of the connection's snapshot. DUST_CLOSED: the member has closed this added database. */
static int read_pages(sqlite3 *db, uint32_t first, uint32_t count, uint8_t *out, struct err *e)
{
    struct dfile *f = file_for(db);

    if (f == NULL || f->snap.seq == 0) {
        return no_member(e);
    }
    for (uint32_t pgno = first; pgno - first < count; pgno++, out += f->db->page_size) {
        int rc = file_read_page(f, pgno, 0, f->db->page_size, out);

        if (rc == SQLITE_BUSY_SNAPSHOT && f->db->id != 0) {
            return err_set(e, DUST_CLOSED,
                "cannot read page %u of the database: it was renamed or dropped, or its host process has exited", pgno);
        }
        if (rc != SQLITE_OK) {
            return err_set(e, DUST_IO, "cannot read page %u of the database: %s", pgno,
                rc == SQLITE_BUSY_SNAPSHOT ? "the member's host process has exited" : "it is corrupt or unreadable");
        }
    }
    return DUST_OK;
}

static int send_report(sqlite3 *db, const struct archiver_report *report, struct err *e)
{
    uint8_t bytes[sizeof *report + 64];
    struct pack request = {.p = bytes, .room = sizeof bytes};
    struct rows rows = {.n = 0};
    struct unpack answer;
    int rv;

    archive_pack_report(&request, report);
    rv = ask(db, ARCHIVE_CALL_REPORT, &request, &rows, &answer, e);
    rows_free(&rows);
    return rv;
}

static bool others_archive(sqlite3 *db, const char *url)
{
    uint8_t bytes[ARCHIVER_URL_MAX + 8];
    struct pack request = {.p = bytes, .room = sizeof bytes};
    struct rows rows = {.n = 0};
    struct unpack answer;
    struct err e;
    bool yes;

    archive_pack_text(&request, url);
    yes = ask(db, ARCHIVE_CALL_OTHERS, &request, &rows, &answer, &e) == DUST_OK && unpack_uint(&answer, 1) != 0;
    rows_free(&rows);
    return yes;
}

const struct archive_api archive_api = {
    .version = DUST_VERSION_TEXT,
    .head = head,
    .database_head = database_head,
    .shared_start = shared_start,
    .load_root = root_load,
    .read_log = read_log,
    .describe_snapshot = describe_snapshot,
    .read_pages = read_pages,
    .report = send_report,
    .others_archive = others_archive,
    .set_new_cluster_hooks = new_cluster_set_hooks,
    .restoring_begin = restoring_begin,
    .restoring_end = restoring_end,
};
