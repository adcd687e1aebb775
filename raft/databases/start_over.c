/*   failed with DUST_REPLACED ──▶ reserved: no task touches the files ──▶ the file is plain ──▶ dropped
 *
 * The open that has led here then finds no such name, and imports the file (import.c).
 *
 * Invariants
 *   - Only a cluster of one starts over, and only with a database that is closed and has no stand-in.
 *   - The database is dropped only after SQLite has read the new file, and only if that has its full length.
 *   - The label stays until the import replaces it, so no other process takes the file for a plain database.
 *
 * Failure cases
 *   - Two connections open the file at once: one gets the reservation, and the other waits for the import.
 *   - The file is cut short, or another program has locked it: the open fails, and the right file can still be put back.
 *   - The process ends before the drop: the next open starts over. After it: the file is imported as any plain one. */
#include "raft/databases/start_over.h"

#include <string.h>

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/databases/vacated.h"
#include "raft/replication/catalog.h"
#include "vfs/disk/unmark.h"

#define CALL_MS 2000U

static bool is_replaced(const struct catalog_row *row)
{
    return row->dropped_at == 0 && row->state == ROW_ASLEEP && row->move == MOVE_IN_PLACE && row->failure != NULL &&
           row->failure->code == DUST_REPLACED;
}

/* Reserves the database if it may still start over. arg[0] is its id, arg[1] the token of the reservation, and the
 * bytes are its name. */
static void reserve_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct catalog_row *row = catalog_named(n, (const char *)call->bytes);

    if (call_refuse_if_offline(n, call)) {
        return;
    }
    if (row == NULL || row->listing.id != call->arg[0] || !is_replaced(row) || n->raft.configuration.n != 1) {
        call_answer(call, DUST_AGAIN, "another connection is taking the database's new file; try again", 0, NULL);
        return;
    }
    catalog_set_state(row, ROW_IMPORTING);
    row->import_token = call->arg[1];
    call_answer(call, DUST_OK, NULL, 0, NULL);
}

/* Refuses a file that is cut short. SQLite itself takes the missing end of a last page for zeros. */
static int check_length(const struct node *n, const char *path, struct err *e)
{
    if (!unmark_inspect(n->db->base, path).is_cut_short) {
        return DUST_OK;
    }
    return err_set(e, DUST_REFUSED, "%s is cut short, so it was not taken. Put a complete file in its place", path);
}

/* Removes the header marker. The length is checked first, because that rewrites the page count. */
static int unmark_if_whole(const struct node *n, const char *path, struct err *e)
{
    int rv = check_length(n, path, e);

    return rv == DUST_OK ? unmark_copy(n->db->base, path, e) : rv;
}

/* Makes the file at this path a plain database that is fit to be imported, if it has any content. */
static int make_plain(const struct node *n, const struct import_hook *hook, const char *path, struct err *e)
{
    enum file_kind kind = unmark_inspect(n->db->base, path).kind;
    int rv;

    if (kind == FILE_MISSING || kind == FILE_EMPTY) {
        return DUST_OK;
    }
    rv = kind == FILE_MARKED ? unmark_if_whole(n, path, e) : DUST_OK;
    return rv == DUST_OK ? hook->prepare(hook->ctx, path, e) : rv;
}

/* Waits for the drop of the database arg[0], and then keeps its files from being set aside. */
static void await_drop_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct catalog_row *row = catalog_find(n, call->arg[0]);

    if (row != NULL && row->dropped_at != 0) {
        row->keeps_files = true;
        call_answer(call, DUST_OK, NULL, 0, NULL);
    } else if (row != NULL && call_may_wait(n, call)) {
        call_park(n, call);
    } else {
        call_answer(call, DUST_AGAIN, "the member has not taken the database's new file in time; try again", 0, NULL);
    }
}

/* Drops a database whose file was deleted or replaced, and leaves the new file ready to be imported under the same
 * name. */
int start_over_run(struct node *n, const struct import_hook *hook, const char *path, uint32_t timeout_ms,
    const struct listing *l, struct err *e)
{
    const uint64_t arg[CALL_ARGS] = {l->id, import_new_token()};
    int rv = jobs_call_bytes(n, reserve_run, arg, l->name, strlen(l->name), CALL_MS, NULL, e);

    if (rv == DUST_OK) {
        rv = vacated_note(n->db->path, l->id, e);
    }
    if (rv == DUST_OK) {
        rv = make_plain(n, hook, path, e);
    }
    if (rv == DUST_OK) {
        rv = check_length(n, path, e);
    }
    if (rv == DUST_OK) {
        /* The drop cannot be undone, so it comes only after the new file has proved to be whole. */
        rv = requests_propose_drop(n, l, hook->token, timeout_ms, e);
    }

    /* The reservation lasts until the drop is applied here, so that no task sets the new file aside as a dropped
     * one. */
    if (rv == DUST_OK) {
        rv = jobs_call(n, await_drop_run, l->id, 0, timeout_ms, NULL, e);
    }
    import_unreserve(n, l->id, arg[1]);
    if (rv == DUST_OK) {
        report_warning(
            &n->db->report, "%s was deleted or replaced, so that database starts over with what is there", path);
    }
    return rv;
}
