#include "ext/sql/run_api.h"

#include "ext/sql/database_host.h"
#include "ext/sql/lock_host.h"
#include "ext/sql/program_host.h"
#include "ext/util/version.h"
#include "raft/databases/folder_claims.h"
#include "vfs/file/file.h"
#include "vfs/file/up_to_date.h"
#include "vfs/store/lock_info.h"
#include "vfs/util/clock.h"
#include "vfs/util/off_stack.h"

static enum consistency level_of(struct dfile *f)
{
    return (enum consistency)f->consistency;
}

static bool holds_lease(struct dfile *f)
{
    uint64_t holder = atomic_load(&lock_info_of(f->store)->member);

    return holder != 0 && holder == f->db->origin;
}

static bool has_left(struct dfile *f)
{
    return atomic_load(&f->db->left) || (f->store != NULL && store_state(f->store) == STORE_LEFT);
}

static void stand_by(struct dfile *f)
{
    f->is_bystander = true;
    users_stand_by(&f->db->users);
}

static int claim_directory(struct dfile *f, const char *dir, struct err *e)
{
    struct hosted *h = registry_of(f->db);
    struct node *n = h != NULL ? atomic_load(&h->node) : NULL;

    return n != NULL ? folder_claims_take_directory(n, dir, e) : DUST_OK;
}

static void set_token(struct dfile *f, uint64_t token)
{
    f->token = token;
}

static void note_work(struct dfile *f)
{
    lock_info_note_work(f->store);
}

/* Makes a call in the host process, with up to two integer arguments. On success `answer` has one row. It is to be
 * freed in any case. */
static int ask(struct dfile *f, const struct callable *what, uint64_t a, uint64_t b, struct rows *answer, struct err *e)
{
    struct cell cells[] = {{.type = CELL_INT, .i = (int64_t)a}, {.type = CELL_INT, .i = (int64_t)b}};
    const struct rows args = {.cells = cells, .n = 1, .columns = what->n_args};
    struct hosted *h = registry_of(f->db);
    int rv;

    if (h == NULL) {
        return err_set(e, DUST_CLOSED, "the database is not a member of a cluster any more");
    }
    rv = call_member(h, f, CALL_FUNCTION, what, &args, answer, e);
    return rv == DUST_OK && answer->n != 1 ? err_set(e, DUST_AGAIN, "the member's host process did not answer") : rv;
}

static int wait_for_entry(struct dfile *f, uint64_t *index, uint32_t timeout_ms, struct err *e)
{
    struct rows answer = {.n = 0};
    int rv = ask(f, function_find("dust_wait", 2), *index + 1, timeout_ms, &answer, e);

    rows_free(&answer);
    file_bind(f);
    *index = store_applied(f->store);
    return rv;
}

static int checkpoint(struct dfile *f, struct err *e)
{
    struct rows answer = {.n = 0};
    int rv = ask(f, function_find("dust_checkpoint", 0), 0, 0, &answer, e);

    rows_free(&answer);
    return rv;
}

static int follow_pause(struct dfile *f, uint64_t *n_left, struct err *e)
{
    struct rows answer = {.n = 0};
    int rv = ask(f, &databases_pause_call, 0, 0, &answer, e);

    if (rv == DUST_OK) {
        *n_left = (uint64_t)cell_get_int(&answer.cells[0]);
    }
    rows_free(&answer);
    return rv;
}

static int await_names(struct dfile *f, bool asks_leader, uint32_t timeout_ms, struct name_status *out, struct err *e)
{
    struct rows answer = {.n = 0};
    int rv = ask(f, &databases_names_call, asks_leader, timeout_ms, &answer, e);

    if (rv == DUST_OK) {
        out->is_current = cell_get_int(&answer.cells[0]) != 0;
        out->progress = (uint64_t)cell_get_int(&answer.cells[1]);
        out->election_ms = (uint32_t)cell_get_int(&answer.cells[2]);
    }
    rows_free(&answer);
    return rv;
}

/* Fetches the table of named locks from the host process. */
static int read_locks(struct dfile *f, struct locks_seen *out, struct err *e)
{
    struct rows answer = {.n = 0};
    int rv = ask(f, &lock_calls[LOCK_CALL_READ], 0, 0, &answer, e);

    if (rv == DUST_OK) {
        struct unpack table = cell_get_blob(&answer.cells[3]);

        out->member = (uint64_t)cell_get_int(&answer.cells[0]);

        /* The host process sends its applied index. A grant's token is the one after that. */
        out->index = (uint64_t)cell_get_int(&answer.cells[1]) + 1;
        out->election_ms = (uint32_t)cell_get_int(&answer.cells[2]);
        if (table.bad || !lock_table_decode(table.p, table.left, &out->table)) {
            rv = err_set(e, DUST_CORRUPT, "the member's host process sent a malformed answer");
        }
    }
    rows_free(&answer);
    return rv;
}

static int commit_locks(struct dfile *f, const struct lock_table *table, struct err *e)
{
    OFF_STACK(uint8_t, bytes, LOCK_TABLE_BYTES_MAX);

    return direct_commit_locks(f, bytes, lock_table_encode(table, bytes), e);
}

/* Starts a round of renewals or probes in the host process. Returns the answer, or -1 if there is none. */
static int64_t send_round(struct dfile *f, uint64_t token, bool is_probe)
{
    struct rows answer = {.n = 0};
    struct err e;
    int rv = ask(f, &lock_calls[LOCK_CALL_ROUND], token, is_probe, &answer, &e);
    int64_t ms = rv == DUST_OK && answer.n == 1 && answer.cells[0].type == CELL_INT ? answer.cells[0].i : -1;

    rows_free(&answer);
    return ms;
}

static uint64_t renew(struct dfile *f, uint64_t token)
{
    uint64_t before = clock_boot_ms();
    int64_t age_ms = send_round(f, token, false);

    /* The age is subtracted from the time before the call, so that the renewal never seems newer than it is. */
    return age_ms >= 0 && (uint64_t)age_ms < before ? before - (uint64_t)age_ms : 0;
}

static uint64_t probe(struct dfile *f, uint64_t token)
{
    int64_t ms = send_round(f, token, true);

    return ms > 0 ? (uint64_t)ms : 0;
}

static uint64_t share_progress(struct dfile *f, uint64_t token, uint64_t progress)
{
    struct rows answer = {.n = 0};
    struct err e;
    int rv = ask(f, &lock_calls[LOCK_CALL_PROGRESS], token, progress, &answer, &e);
    uint64_t known = rv == DUST_OK ? (uint64_t)cell_get_int(&answer.cells[0]) : 0;

    rows_free(&answer);
    return known > progress ? known : progress;
}

const struct run_api run_api = {
    .version = DUST_VERSION_TEXT,
    .file_of = file_of,
    .level_of = level_of,
    .holds_lease = holds_lease,
    .has_left = has_left,
    .checkpoint = checkpoint,
    .is_behind = file_is_behind,
    .bring_up_to_date = file_bring_up_to_date,
    .stand_by = stand_by,
    .claim_directory = claim_directory,
    .set_token = set_token,
    .note_work = note_work,
    .pin = direct_pin,
    .pin_confirmed = direct_pin_confirmed,
    .queue = direct_queue,
    .ping_host = direct_ping_host,
    .begin = direct_begin,
    .release = direct_release,
    .is_newest = direct_is_newest,
    .locate = direct_locate,
    .set_shown = direct_set_shown,
    .use_lease = direct_use_lease,
    .set_lock_expiry = direct_set_lock_expiry,
    .size = direct_size,
    .read = direct_read,
    .write = direct_write,
    .describe = direct_describe,
    .commit = direct_commit,
    .changes = direct_changes,
    .wait = wait_for_entry,
    .follow_pause = follow_pause,
    .await_names = await_names,
    .read_locks = read_locks,
    .commit_locks = commit_locks,
    .renew = renew,
    .probe = probe,
    .share_progress = share_progress,
    .report_program = program_send_report,
};
