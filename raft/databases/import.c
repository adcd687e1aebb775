/* The first version is one transaction with all pages, whose parent is the database's seed. The transaction has no
 * origin and no time, so equal files give the same version.
 *
 *   reserved: no task touches the files ──▶ labelled ──▶ locked and sealed ──▶ marked as that version ──▶ sent
 *
 * Invariant: the file is marked before the first chunk is sent. So no plain program can write to it afterwards, and if
 * the transaction commits, the file is the database.
 *
 * A new database has no pages to keep, so its file is left empty, and its first version is a placeholder page
 * (vfs/format/new_header.h). This member then gets that page from the log, as the others do.
 *
 * Failure cases
 *   - Two members import one name: the parent check lets the first win. The other's file becomes a plain one again when
 *     the database wakes (placement.c), and is then in the way.
 *   - A chunk is lost, or the leader changes: the chunks are sent again.
 *   - No chunk commits for the timeout, or the file cannot be read: the name is withdrawn, unless it has content by
 *     then, and the file becomes a plain one again.
 *   - The process ends, or the withdrawal is lost: the next open of the file imports it again. A new database has no
 *     file, so the leader withdraws its name (abandoned.h).
 */
#include "raft/databases/import.h"

#include <stdlib.h>

#include "raft/core/jobs.h"
#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/databases/folder_claims.h"
#include "raft/databases/placement.h"
#include "raft/databases/rights_watch.h"
#include "raft/net/messages.h"
#include "raft/replication/catalog.h"
#include "raft/replication/proposer.h"
#include "vfs/disk/unmark.h"
#include "vfs/file/cksumvfs.h"
#include "vfs/format/new_header.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/plain_notes.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/bytes.h"
#include "vfs/util/clock.h"
#include "vfs/util/off_stack.h"

#define RESEND_MS 500U
#define RESEND_DOUBLINGS_MAX 2U
#define CALL_MS 2000U
#define AT_READ_VERSION 19
#define VERSION_WAL 2

/* Reserves a database without content for an import, once no task works on its files. arg[0] is its id, and arg[1] the
 * token of the reservation. */
static void reserve_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct catalog_row *row = catalog_find(n, call->arg[0]);

    if (call_refuse_if_offline(n, call)) {
        return;
    }
    if (row == NULL || row->dropped_at != 0 || row_has_content(row) || row->state == ROW_IMPORTING ||
        clock_ms() >= call->deadline_ms) {
        call_answer(call, DUST_AGAIN, "another connection is creating the database; try again", 0, NULL);
    } else if (row->state != ROW_ASLEEP || row->move != MOVE_IN_PLACE || catalog_name_is_taken(n, row)) {
        call_park(n, call);
    } else {
        catalog_set_state(row, ROW_IMPORTING);
        row->import_token = call->arg[1];
        call_answer(call, DUST_OK, NULL, 0, NULL);
    }
}

static void unreserve_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct catalog_row *row = catalog_find(n, call->arg[0]);

    if (row != NULL && row->state == ROW_IMPORTING && row->import_token == call->arg[1]) {
        catalog_set_state(row, ROW_ASLEEP);
        catalog_enqueue(n, row, QUEUE_BACKGROUND);
    }
    call_answer(call, DUST_OK, NULL, 0, NULL);
}

uint64_t import_new_token(void)
{
    static _Atomic uint64_t n_tokens;

    return ++n_tokens;
}

void import_unreserve(struct node *n, uint64_t id, uint64_t token)
{
    (void)jobs_call(n, unreserve_run, id, token, CALL_MS, NULL, NULL);
}

/* Answers when the reservation of the database arg[0] has ended, or at the deadline. The answer's number is 1 if it is
 * still reserved. */
static void await_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    const struct catalog_row *row = catalog_find(n, call->arg[0]);
    bool is_reserved = row != NULL && row->state == ROW_IMPORTING;

    if (call_refuse_if_offline(n, call)) {
        return;
    }
    if (is_reserved && clock_ms() < call->deadline_ms) {
        call_park(n, call);
    } else {
        call_answer(call, DUST_OK, NULL, is_reserved, NULL);
    }
}

int import_await(struct node *n, uint64_t id, struct err *e)
{
    struct call_result result = {.num = 0};
    int rv;

    do {
        rv = jobs_call(n, await_run, id, 0, CALL_MS, &result, e);
    } while (rv == DUST_OK && result.num != 0);
    return rv;
}

/* ---- the file ---- */

/* Encodes all pages of the file as one transaction on top of the seed. */
static int seal_pages(struct database *db, const struct vid *seed, uint32_t n_pages, struct sealed **out, struct err *e)
{
    struct entry_meta meta = {.parent = *seed, .page_size = db->page_size, .n_pages_after = n_pages, .dir = db->dir};
    uint8_t *page = malloc(db->page_size);
    struct seal seal;
    int rv;

    if (page == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    rv = seal_begin(&seal, &meta, ENTRY_PART_MAX, e);
    for (uint32_t pgno = 1; rv == DUST_OK && pgno <= n_pages; pgno++) {
        if (pgno == 1) {
            rv = database_first_page(db, page, e);
        } else if (database_read_raw(db, page, db->page_size, (uint64_t)(pgno - 1) * db->page_size) != SQLITE_OK) {
            rv = err_set(e, DUST_IO, "cannot read page %u of %s", pgno, db->path);
        }
        if (rv == DUST_OK) {
            rv = seal_page(&seal, pgno, page, NULL, NULL, e);
        }
    }
    if (rv == DUST_OK) {
        rv = seal_finish(&seal, out, e);
    }
    seal_abort(&seal);
    free(page);
    return rv;
}

/* Encodes the first version of a new database, which is one placeholder page. */
static int seal_placeholder(const struct placement *p, uint32_t page_size, struct sealed **out, struct err *e)
{
    struct entry_meta meta = {
        .parent = catalog_seed(&p->cluster, p->listing.id), .page_size = page_size, .n_pages_after = 1};
    uint8_t *page = malloc(page_size);
    struct seal seal;
    int rv;

    if (page == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    header_write_placeholder(page, page_size);
    rv = seal_begin(&seal, &meta, ENTRY_PART_MAX, e);
    if (rv == DUST_OK) {
        rv = seal_page(&seal, 1, page, NULL, NULL, e);
    }
    if (rv == DUST_OK) {
        rv = seal_finish(&seal, out, e);
    }
    seal_abort(&seal);
    free(page);
    return rv;
}

/* Locks the file, encodes it as the database's first version, and gives it that version's header marker. */
static int seal_and_mark(struct database *db, struct placement *p, struct sealed **out, struct err *e)
{
    struct vid seed = catalog_seed(&p->cluster, p->listing.id);
    struct database_content content;
    int rv = database_open_file(db, NULL, e);

    if (rv == DUST_OK) {
        rv = database_reserve(db, &content, e);
    }
    if (rv == DUST_OK) {
        rv = cksumvfs_check_file(db->file, db->path, e);
    }
    if (rv == DUST_OK && (content.n_pages == 0 || content.wal)) {
        return err_set(
            e, DUST_BUSY, "%s cannot be imported while another program uses it: close that, and try again", db->path);
    }
    if (rv == DUST_OK) {
        rv = seal_pages(db, &seed, content.n_pages, out, e);
    }
    if (*out == NULL) {
        return rv;
    }

    /* The label names the version before the file is marked, so that an import that loses can be recognised and
     * undone. */
    p->label.imported = (*out)->id;
    rv = label_save(db->dir, &p->label, e);
    if (rv == DUST_OK) {
        rv = database_sums_open(db, &(*out)->id, 0, e);
    }
    return rv == DUST_OK ? database_begin(db, &(*out)->id, content.n_pages, e) : rv;
}

/* `dust run` sets the scope after it has loaded this library, so data_scope_is_set does not know of it. */
static bool keeps_notes(const struct placement *p, const struct file_facts *before)
{
    return getenv(DATA_SCOPE_VARIABLE) != NULL && !is_file_store(p->path) && before->kind != FILE_MARKED;
}

static void note_original_header(const struct placement *p, const struct file_facts *before)
{
    struct file_facts after = unmark_inspect(p->first->base, p->path);
    struct original_header original;

    put_be32(original.counter, header_change_counter(after.header));
    memcpy(original.bytes, before->header, sizeof original.bytes);
    plain_notes_write_header(p->path, &original);
}

/* Labels the file at the database's path, and encodes its first version into *out. */
static int take_file(
    struct node *n, const struct import_hook *hook, const struct listing *listing, struct sealed **out, struct err *e)
{
    OFF_STACK(struct placement, p, 1);
    struct database *db = NULL;
    struct file_facts before;
    int rv;

    p->first = n->db;
    p->cluster = n->self.cluster;
    p->listing = *listing;
    rv = folder_claims_take(n, listing->name, e);
    if (rv == DUST_OK) {
        rv = placement_import(p, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    rights_watch_settle(n, p, true);
    before = unmark_inspect(n->db->base, p->path);
    if (keeps_notes(p, &before)) {
        plain_notes_set_rollback_mode(p->path, before.header[AT_READ_VERSION] != VERSION_WAL);
    }
    if (placement_is_empty(p)) {
        return seal_placeholder(p, hook->page_size(hook->ctx), out, e);
    }

    /* A file that is marked still is left from an earlier attempt, which has prepared it. */
    if (before.kind != FILE_MARKED) {
        rv = hook->prepare(hook->ctx, p->path, e);
    }
    if (rv == DUST_OK) {
        rv = database_prepare(&db, n->db->base, p->path, &n->db->options, e);
    }
    if (rv == DUST_OK) {
        database_belong_to(db, n->db, listing->id);
        db->alone = atomic_load(&n->db->alone); /* for the header marker */
        rv = seal_and_mark(db, p, out, e);
    }
    database_free(db);
    if (rv == DUST_OK && before.kind == FILE_PLAIN && keeps_notes(p, &before)) {
        note_original_header(p, &before);
    }
    return rv;
}

/* ---- the chunks ---- */

/* Offers one chunk to the leader, and does not wait for the result. arg[0] is the database's id, and the bytes are the
 * chunk. */
static void send_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    const char *address;
    raft_id leader = node_leader(n, &address);

    rights_watch_send_news(n);
    if (node_is_leader(n)) {
        (void)proposer_offer(n, call->arg[0], call->bytes, call->len);
    } else if (leader != 0) {
        rpc_send(n, address, leader, note_about(call->arg[0], submit_encode(call->bytes, (uint32_t)call->len)));
    }
    call_answer(call, DUST_OK, NULL, 0, NULL);
}

struct progress {
    uint32_t sent, applied; /* they count chunks, and applied <= sent */
    uint32_t stalls;        /* this many waits in a row have ended without a new chunk */
};

static bool awaits_content(const struct row_status *status)
{
    return !status->is_dropped && vid_none(&status->listing.born);
}

/* Returns how many chunks of this transaction are applied; 0 if those that are arriving belong to another. */
static uint32_t count_applied(const struct sealed *sealed, const struct row_status *status)
{
    if (!vid_equal(&status->stream.id, &sealed->id)) {
        return 0;
    }
    return status->stream.next_chunk;
}

static void note_progress(struct progress *p, uint32_t applied)
{
    p->stalls = 0;
    p->applied = applied;
    if (p->sent < applied) {
        p->sent = applied;
    }
}

/* Chooses from which chunk on to resend, after a wait without progress. The same leader wants the rest of the chunks,
 * and a new one wants all of them. So the two are tried in turn. */
static void note_stall(struct progress *p, uint32_t applied)
{
    p->stalls++;
    if (p->stalls % 2 == 1) {
        p->applied = applied;
    } else {
        p->applied = 0;
    }
    p->sent = p->applied;
}

/* Sends up to PARTS_AHEAD chunks beyond those that are applied, and waits for *status to change. */
static int send_and_watch(
    struct node *n, const struct sealed *sealed, struct progress *p, struct row_status *status, struct err *e)
{
    const uint64_t arg[CALL_ARGS] = {status->listing.id};
    uint32_t doublings = p->stalls < RESEND_DOUBLINGS_MAX ? p->stalls : RESEND_DOUBLINGS_MAX;

    while (p->sent < sealed->n_parts && p->sent < p->applied + PARTS_AHEAD) {
        int rv = jobs_call_bytes(
            n, send_run, arg, sealed->parts[p->sent].data, sealed->parts[p->sent].len, CALL_MS, NULL, e);

        if (rv != DUST_OK) {
            return rv;
        }
        p->sent++;
    }
    return requests_watch(n, RESEND_MS << doublings, status, e);
}

/* Sends the transaction until the database has content, from whichever member, or is dropped. */
static int send_chunks(
    struct node *n, const struct sealed *sealed, uint32_t timeout_ms, struct row_status *status, struct err *e)
{
    struct progress progress = {.sent = 0};
    uint64_t until = clock_ms() + timeout_ms;

    while (awaits_content(status)) {
        uint32_t before = status->stream.next_chunk;
        int rv = send_and_watch(n, sealed, &progress, status, e);

        if (rv != DUST_OK) {
            return rv;
        }
        if (status->stream.next_chunk != before) {
            /* The time limit is on a lack of progress, so that a file of any size can be imported. */
            note_progress(&progress, count_applied(sealed, status));
            until = clock_ms() + timeout_ms;
        } else if (awaits_content(status)) {
            note_stall(&progress, count_applied(sealed, status));
            if (clock_ms() >= until) {
                return err_set(e, DUST_NOLEADER,
                    "the database %s has not reached a majority of the members in %u ms. Check dust_members, and open "
                    "it again",
                    status->listing.name, timeout_ms);
            }
        }
    }
    return DUST_OK;
}

/* Gives a database its first version: reserves it, encodes the local file as one transaction, and sends that to the
 * leader. */
int import_run(
    struct node *n, const struct import_hook *hook, uint32_t timeout_ms, struct row_status *status, struct err *e)
{
    uint64_t id = status->listing.id, token = import_new_token();
    struct sealed *sealed = NULL;
    struct err ignored;
    int rv = jobs_call(n, reserve_run, id, token, CALL_MS, NULL, e);
    bool is_reserved = rv == DUST_OK;

    if (rv == DUST_OK) {
        rv = take_file(n, hook, &status->listing, &sealed, e);
    }
    if (rv == DUST_OK && sealed != NULL) {
        rv = send_chunks(n, sealed, timeout_ms, status, e);
    }
    sealed_free(sealed);

    /* Free the name again. The withdrawal has no effect if the database has content by then. */
    if (rv != DUST_OK && is_reserved) {
        (void)requests_propose(n, &(struct envelope){.kind = ENVELOPE_WITHDRAW, .database = id},
            &(struct request_terms){0}, RESEND_MS, &ignored);
    }
    import_unreserve(n, id, token); /* also if the reservation was only late */
    return rv;
}
