#include "vfs/file/confirmation.h"

#include <poll.h>

#include "vfs/file/busy_credit.h"
#include "vfs/file/file.h"
#include "vfs/file/interrupt.h"
#include "vfs/file/other_members.h"
#include "vfs/file/statements.h"
#include "vfs/ipc/attachment.h"
#include "vfs/store/lock_info.h"
#include "vfs/store/lock_tokens.h"
#include "vfs/store/read_lease.h"
#include "vfs/util/bug.h"
#include "vfs/util/clock.h"
#include "vfs/util/numbers.h"

/* After a failure, the program's busy handler decides whether to go on, and each try is short. */
#define RETRY_MS 2U
#define RETRY_ROUND_MS 100U /* for one that needs a round of messages */
#define STATUS_WAIT_MS 200U
#define RETRY_WITHIN_MS 500U /* SQLite's own handler sleeps 100 ms at most */

#define USE_LOCAL                                                                                                      \
    ". To read this member's data, which may be out of date, use PRAGMA dust_consistency = local or --consistency "    \
    "local"

static bool has_caught_up(const struct dfile *f)
{
    return store_caught_up(f->store) && store_state(f->store) == STORE_LIVE;
}

static bool is_covered(const struct dfile *f)
{
    return (read_lease_covers(read_lease_sign_of(f->store)) || BUG(UNCOVERED)) && has_caught_up(f);
}

/* The same, and it makes the member ask for a lease, or keep it. */
static bool use_lease(struct dfile *f)
{
    if (!f->takes_no_lease) {
        read_lease_note_use(f->store);
    }
    return is_covered(f);
}

/* ---- asking the member ---- */

static bool is_retry(const struct dfile *f)
{
    return f->unconfirmed_ms != 0 && clock_ms() - f->unconfirmed_ms < RETRY_WITHIN_MS;
}

static uint32_t choose_wait_ms(const struct dfile *f, enum confirm_request request)
{
    uint64_t cut_off_ms = lock_info_cut_off_for_ms(f->store);

    /* A distant leader or a backlog can take longer than a short try, so the tries grow while there is a leader. */
    if (is_retry(f) && request == CONFIRM_BY_MAJORITY) {
        return cut_off_ms != 0 ? RETRY_ROUND_MS : f->retry_wait_ms;
    }
    if (is_retry(f)) {
        return RETRY_MS;
    }
    if (f->consistency != CONSISTENCY_CURRENT) {
        return CONFIRM_WAIT_MS;
    }
    return CONFIRM_WAIT_MS - (uint32_t)least(cut_off_ms, CONFIRM_WAIT_MS - RETRY_ROUND_MS);
}

/* At `current`, every failure that `local` would not have is one to try again. */
static void name_the_way_out(const struct dfile *f, struct err *e)
{
    struct err cause = *e;

    if (f->consistency == CONSISTENCY_CURRENT && has_caught_up(f) && e->code != DUST_CLOSED && e->code != DUST_NOMEM) {
        err_set(e, DUST_NOLEADER, "cannot confirm that this member's data is current: %.440s" USE_LOCAL, cause.text);
    }
}

static int explain_failure(const struct dfile *f, struct err *e)
{
    if (wait_cancelled() == DUST_INTERRUPTED) {
        return err_set(e, DUST_INTERRUPTED, "the read was interrupted while it waited for a majority");
    }
    if (f->expiry_store != NULL && lock_tokens_has_expired(f->expiry_store, f->token)) {
        return err_set(e, DUST_REFUSED,
            "cannot read: this program has lost its lock (dust run --lock), and no majority confirms that its data is "
            "current. It has to exit");
    }
    name_the_way_out(f, e);
    return e->code;
}

/* Returns one of dust's codes. A program that waits here cannot handle the SIGTERM that tells it of a lost lock, so the wait ends then. */
static int ask(struct dfile *f, enum confirm_request request, uint32_t wait_ms, struct err *e)
{
    struct database *first = f->db->first != NULL ? f->db->first : f->db;
    INTERRUPTIBLE(f);
    int rv;

    f->expiry_store = f->token != 0 ? database_bound(first) : NULL;
    rv = other_members_ask(f, request, wait_ms, e);
    if (rv != DUST_OK) {
        rv = explain_failure(f, e);
    }
    store_close(f->expiry_store);
    f->expiry_store = NULL;
    return rv;
}

static int ask_and_note(struct dfile *f, enum confirm_request request, struct err *e)
{
    uint32_t wait_ms = choose_wait_ms(f, request);
    bool is_first = !is_retry(f);
    int rv = ask(f, request, wait_ms, e);

    f->retry_wait_ms =
        is_first || wait_ms < RETRY_ROUND_MS ? RETRY_ROUND_MS : (uint32_t)least(2ULL * wait_ms, CONFIRM_WAIT_MS);
    f->unconfirmed_ms = rv == DUST_OK || rv == DUST_INTERRUPTED ? 0 : clock_ms();
    return rv;
}

/* Records the error, and returns a SQLite code. */
static int refuse(struct dfile *f, const struct err *e)
{
    int rc = file_fail(f, e, false);
    bool is_write = f->conn != NULL && statements_running_write(f->lib, f->conn) != NULL;

    return rc == SQLITE_READONLY && !is_write ? SQLITE_CANTOPEN : rc;
}

/* ---- before a snapshot ---- */

static bool may_pass_unconfirmed(const struct dfile *f)
{
    return f->consistency == CONSISTENCY_CURRENT && f->conn != NULL && has_caught_up(f);
}

/* The status matters most when the member is in trouble, so such a query hardly waits. If it reads a table after all, that has to reach
 * the file, and not SQLite's cache. */
static int begin_status_query(struct dfile *f)
{
    struct err e;

    if (ask(f, CONFIRM_BY_MAJORITY, STATUS_WAIT_MS, &e) == DUST_OK) {
        return SQLITE_OK;
    }
    if (e.code != DUST_NOLEADER) {
        return refuse(f, &e);
    }
    f->speculation.is_unconfirmed = true;
    f->pager_seq = UINT64_MAX;
    return SQLITE_OK;
}

static bool lets_schema_pass(const struct dfile *f, const struct err *e)
{
    return e->code == DUST_NOLEADER && may_pass_unconfirmed(f) && statements_only_prepare_query(f->lib, f->conn);
}

/* Returns a SQLite code. */
static int await(struct dfile *f, enum confirm_request request)
{
    uint64_t began_ms = clock_ms();
    bool is_paid_for = busy_credit_remains() && f->unconfirmed_ms != 0;
    struct err e;
    int rc = SQLITE_BUSY;

    if (!is_paid_for) {
        if (ask_and_note(f, request, &e) == DUST_OK || lets_schema_pass(f, &e)) {
            return SQLITE_OK;
        }
        rc = refuse(f, &e);
    }
    if (rc == SQLITE_BUSY) {
        busy_credit_add(began_ms);
    }
    return rc;
}

static int await_catching_up(struct dfile *f)
{
    return has_caught_up(f) ? SQLITE_OK : await(f, CONFIRM_CAUGHT_UP);
}

static int begin_unconfirmed(struct dfile *f)
{
    f->speculation.is_unconfirmed = true;
    return await_catching_up(f);
}

/* These levels take a lease if they can get one, and go on without it otherwise. */
static int await_local_or_fresh(struct dfile *f)
{
    int rc = f->consistency == CONSISTENCY_FRESH ? await(f, CONFIRM_FRESH) : await_catching_up(f);

    if (rc == SQLITE_OK) {
        other_members_await_lease(f);
    }
    return rc;
}

int confirmation_await(struct dfile *f)
{
    bool only_writes = speculation_only_writes(f);

    f->speculation.is_unconfirmed = false;
    if (f->consistency == CONSISTENCY_STALE || f->adopting) {
        return SQLITE_OK;
    }
    if (f->consistency < CONSISTENCY_CURRENT) {
        return await_local_or_fresh(f);
    }

    /* A member that only writes takes no lease, for which the other members' writers would have to wait. */
    if (f->consistency == CONSISTENCY_CURRENT && (only_writes ? is_covered(f) : use_lease(f))) {
        return SQLITE_OK;
    }
    if (only_writes) {
        return begin_unconfirmed(f);
    }
    if (may_pass_unconfirmed(f) && statements_may_only_show_status(f->lib, f->conn)) {
        return begin_status_query(f);
    }
    return await(f, CONFIRM_BY_MAJORITY);
}

/* ---- later ---- */

static bool has_every_commit(const struct dfile *f)
{
    struct head_info agreed;

    store_agreed(f->store, &agreed);
    return agreed.seq <= f->snap.seq && store_state(f->store) == STORE_LIVE;
}

bool confirmation_covers_snapshot(struct dfile *f)
{
    return f->consistency == CONSISTENCY_CURRENT && use_lease(f) && has_every_commit(f);
}

int confirmation_check_snapshot(struct dfile *f)
{
    bool has_lease = f->consistency == CONSISTENCY_CURRENT && use_lease(f);
    struct err e;

    if (!has_lease && ask_and_note(f, CONFIRM_BY_MAJORITY, &e) != DUST_OK) {
        (void)refuse(f, &e);
        return DUST_BUSY;
    }
    return has_every_commit(f) ? DUST_OK : DUST_STALE;
}

bool confirmation_is_at_hand(struct dfile *f, uint32_t wait_ms)
{
    uint64_t until_ms = clock_ms() + wait_ms;
    struct err e;

    if (f->store == NULL || (f->consistency != CONSISTENCY_LOCAL && f->consistency != CONSISTENCY_CURRENT)) {
        return f->consistency == CONSISTENCY_STALE;
    }
    if (f->consistency == CONSISTENCY_CURRENT) {
        wait_ms = (uint32_t)least(wait_ms, choose_wait_ms(f, CONFIRM_BY_MAJORITY));
        return use_lease(f) || ask(f, CONFIRM_BY_MAJORITY, wait_ms, &e) == DUST_OK;
    }
    while (!store_caught_up(f->store) && store_state(f->store) == STORE_LIVE && clock_ms() < until_ms) {
        poll(NULL, 0, 1);
    }
    return store_caught_up(f->store);
}
