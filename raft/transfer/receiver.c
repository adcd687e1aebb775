/* Snapshot transfer: pages for a member that is too far behind for the log, or new to a database that has content.
 *
 * libraft sends such a member an InstallSnapshot. In dust that holds only a descriptor, because app.db itself is the
 * snapshot. The receiver holds the message back, fetches the pages, and passes it to libraft once app.db is up to date.
 * A repair (health/repair.c) fetches pages in the same way, without such a message. So does installer.c, for the added
 * databases.
 *
 *   state      receiver                                          sender (sender.c)
 *   IDLE       hold the InstallSnapshot back
 *   FETCHING   RPC_FETCH: first page, hashes of own pages ───▶   the first request pins the head
 *                                                         ◀───   RPC_FETCH_REPLY: version, index, pages that differ
 *              … until the last page …
 *              record the version and index in the `member` file
 *   WRITING    write the pages to app.db, in the thread pool
 *   IDLE       deliver the InstallSnapshot; entries up to the index are skipped when they arrive
 *
 * One request is outstanding at a time, for at most FETCH_CHUNK_BYTES of pages, so neither the event loops nor the
 * log's traffic have to wait. The pinned version is usually newer than the snapshot. Everything in it is committed, so
 * skipping the entries that lead to it has the same result as applying them. The messages are in net/fetch.h.
 *
 * An empty database has no readers: its pages are collected in the file `incoming` and written from there, so that a
 * large database never has to fit into memory. Otherwise the pages become a version in the page store and a checkpoint
 * writes them, while readers keep their snapshots.
 *
 * Invariant: the database never goes back to an older version.
 *
 * Failure cases
 *   - No reply comes for RETRY_MS: the request is repeated. After TRIES_MAX tries, or in a new term, the transfer is
 *     abandoned and the leader starts another. Nothing is kept, but pages that are equal by hash are not sent again.
 *   - The leader compacts its log beyond the version being fetched: that version is installed, and another transfer
 *     follows. The leader slows its writers to avoid this (replication/throttle.c).
 *   - The replies switch to another version, or entries are applied here meanwhile: a new session starts from page 1.
 *   - A plain program has written to the empty database meanwhile: the member fails, and the file stays as it is.
 *   - The process crashes: `incoming` is discarded. app.db is at the old version or, through its journal, at the new
 *     one, which log_start_find then finds in the `member` file. */
#include "raft/transfer/receiver.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/net/fetch.h"
#include "raft/net/messages.h"
#include "raft/replication/applier.h"
#include "raft/replication/catalog.h"
#include "raft/replication/checkpointer.h"
#include "raft/replication/io.h"
#include "raft/replication/submit.h"
#include "raft/util/work.h"
#include "vfs/db/writing.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/store/txn.h"
#include "vfs/util/array.h"

#define RETRY_MS 1000u
#define TRIES_MAX 10
#define START_OVER_MS 100u
#define PROGRESS_QUIET_MS 3000u
#define PROGRESS_EVERY_MS 5000u
#define PROGRESS_PAUSE_MS 60000u /* the count restarts after this long without a page */
#define PROGRESS_QUIET_BYTES 4000000u

struct transfer {
    enum { IDLE, FETCHING, WRITING } state;
    struct replica *replica;  /* whose pages are fetched */
    bool repairing;           /* some pages are corrupt here; no message is held */
    struct raft_message held; /* the InstallSnapshot; for an added database, only its term and index */
    raft_id from;
    char address[ADDRESS_TEXT_MAX];
    uint8_t *page; /* a buffer for one page */

    /* The session. */
    uint64_t session;
    uint64_t own_seq; /* this member's head when the session began */
    uint64_t asked_ms;
    unsigned tries;
    uint32_t next_pgno;
    bool start_over;       /* what has arrived is useless: a new session begins after START_OVER_MS */
    bool known;            /* the first reply has arrived, so `head` is valid */
    struct head_info head; /* the version being fetched */

    /* Where the pages go. */
    bool empty;           /* the database has no content: into `incoming` */
    int fd;               /* `incoming`, or -1 */
    uint32_t *pgnos;      /* the numbers of the pages in it, ascending */
    uint32_t n, capacity; /* used and allocated elements of `pgnos` */
    struct txn txn;       /* otherwise: into the page store */

    /* WRITING. */
    struct work work;
    struct err result;
    uint32_t at; /* the next element of `pgnos` to write */
};

struct receiver {
    struct transfer transfer;
    uint64_t n_sessions; /* begun by this incarnation */
    uint32_t pages_done; /* in its finished transfers */

    /* For the log, across the transfers that follow each other, such as those of a join. */
    uint64_t bytes, last_page_ms, next_log_ms;
};

static void forget_transfer(struct receiver *r)
{
    r->transfer = (struct transfer){.fd = -1};
}

struct receiver *receiver_new(void)
{
    struct receiver *r = calloc(1, sizeof *r);

    if (r != NULL) {
        forget_transfer(r);
    }
    return r;
}

uint32_t receiver_next_page(const struct node *n)
{
    const struct transfer *t = &n->receiver->transfer;

    return t->state == FETCHING ? n->receiver->pages_done + t->next_pgno : 0;
}

bool receiver_writing(const struct node *n)
{
    return n->receiver->transfer.state == WRITING;
}

static void free_held(struct raft_message *m)
{
    raft_configuration_close(&m->install_snapshot.conf);
    raft_free(m->install_snapshot.data.base);
    memset(m, 0, sizeof *m);
}

static void incoming_path(const struct node *n, char *out, size_t size)
{
    snprintf(out, size, "%s/" DATA_INCOMING, n->receiver->transfer.replica->db->dir);
}

/* Ends the transfer, whether or not it has succeeded: frees its buffers and its file, and lets checkpoints run again.
 * With `drop_message`, it also frees the InstallSnapshot that was held back. */
static void stop_receiving(struct node *n, bool drop_message)
{
    struct transfer *t = &n->receiver->transfer;
    char path[PATH_SIZE];

    if (drop_message) {
        free_held(&t->held);
    }
    t->replica->db->repairing = false;
    if (t->fd >= 0) {
        close(t->fd);
        t->fd = -1;
        incoming_path(n, path, sizeof path);
        unlink(path);
    }
    free(t->pgnos);
    free(t->page);
    t->pgnos = NULL;
    t->page = NULL;
    t->n = t->capacity = 0;
    txn_deinit(&t->txn);
    if (t->state != WRITING || t->empty) {
        /* Otherwise write_run has released the hold already, and a checkpoint may be waiting for this thread. */
        database_hold(t->replica->db, false);
    }
    t->state = IDLE;

    /* An added database was paused for the transfer. One that is being repaired stays paused until that succeeds. */
    if (t->replica->id != 0 && !t->repairing) {
        applier_resume(t->replica);
    }
}

/* Asks for the next range of pages, with the hashes of this member's own, so that equal ones are not sent. */
static void request_pages(struct node *n)
{
    struct transfer *t = &n->receiver->transfer;
    struct database *db = t->replica->db;
    uint32_t size = db->page_size, count = FETCH_CHUNK_BYTES / size, own = 0;
    struct fetch request = {.first = t->next_pgno, .n = count};
    struct head_info base;
    uint8_t *hashes = malloc((size_t)count * FETCH_HASH_SIZE);

    t->asked_ms = node_now(n);
    store_base(db->store, &base);

    /* The hashes only save traffic. If memory or a read fails, the pages without one are simply sent. */
    for (; hashes != NULL && own < count && t->next_pgno + own <= base.n_pages; own++) {
        int rv = database_read_base(db, t->page, size, (uint64_t)(t->next_pgno + own - 1) * size);
        bool corrupt = damage_in(-rv) != NULL;

        if (rv != SQLITE_OK && !corrupt) {
            break;
        }
        fetch_hash(hashes + (size_t)own * FETCH_HASH_SIZE, t->page, size);
        if (corrupt || store_has(db->store, t->next_pgno + own, 0)) {
            /* Have the page sent. Either it or its checksum is corrupt, and both must be rewritten; or the page store
             * has a newer version of it, which may differ or be corrupt. */
            memset(hashes + (size_t)own * FETCH_HASH_SIZE, 0, FETCH_HASH_SIZE);
        }
    }
    request.hashes = hashes;
    request.n_hashes = own;
    rpc_send(n, t->address, t->from, note_about(t->replica->id, fetch_encode(t->session, &request)));
    free(hashes);
}

/* Starts fetching from page 1, and discards what has arrived. The new session number makes the sender pin its head
 * again. */
static void begin_session(struct node *n)
{
    struct transfer *t = &n->receiver->transfer;
    struct head_info own;

    t->session = n->boot + ++n->receiver->n_sessions; /* unique, also among incarnations */
    store_agreed(t->replica->db->store, &own);
    t->own_seq = own.seq;
    t->known = t->start_over = false;
    t->next_pgno = 1;
    t->n = 0;
    txn_reset(&t->txn);
    request_pages(n);
}

/* Prepares the database for a transfer, and sends the first request. False: that is not possible now. */
static bool begin_receiving(struct replica *r, raft_id from, const char *address, bool repairing)
{
    struct node *n = r->node;
    struct transfer *t = &n->receiver->transfer;
    struct store_stats st;
    struct head_info base;
    char path[PATH_SIZE];

    assert(t->state == IDLE && t->fd < 0);
    t->replica = r;
    store_stats(r->db->store, &st);
    store_base(r->db->store, &base);

    /* Hold checkpoints off, because the pages are compared with the file, which must not change meanwhile. */
    if (r->db->page_size == 0 || checkpointer_busy(r) || !database_hold(r->db, true)) {
        return false; /* a checkpoint is running */
    }
    t->repairing = repairing;
    r->db->repairing = repairing || applier_is_lost(r);
    if (repairing || r->id != 0) {
        applier_pause(r);
    }
    t->from = from;
    snprintf(t->address, sizeof t->address, "%s", address);

    /* The pages of an empty database are collected in a file, so that they need not fit into memory. */
    t->empty = base.n_pages == 0 && st.versions == 0;
    t->page = malloc(r->db->page_size);
    t->tries = 0;
    if (t->empty) {
        incoming_path(n, path, sizeof path);
        t->fd = ownership_open(path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW);
    }
    if (t->page == NULL || (t->empty && t->fd < 0)) {
        report(&n->db->report, DUST_IO, "cannot receive the database into %s: %s", r->db->dir, strerror(errno));
        stop_receiving(n, false);
        return false;
    }
    t->state = FETCHING;
    txn_begin(&t->txn, r->db->store, 0);
    begin_session(n);
    return true;
}

bool receiver_repair(struct replica *r, raft_id from, const char *address)
{
    return r->node->receiver->transfer.state == IDLE && begin_receiving(r, from, address, true);
}

bool receiver_fetch(struct replica *r, const struct raft_install_snapshot *snapshot, raft_id from, const char *address)
{
    struct transfer *t = &r->node->receiver->transfer;

    if (t->state != IDLE || !begin_receiving(r, from, address, false)) {
        return false;
    }
    t->held.install_snapshot =
        (struct raft_install_snapshot){.term = snapshot->term, .last_index = snapshot->last_index};
    return true;
}

struct replica *receiver_replica(const struct node *n)
{
    return n->receiver->transfer.state != IDLE ? n->receiver->transfer.replica : NULL;
}

/* Does app.db hold the log up to this entry? A received version is in the page store before it is in app.db. If its
 * snapshot were installed during that time and the power failed, no log would lead from app.db to the snapshot. */
static bool in_app_db(const struct replica *r, raft_index index)
{
    struct head_info base;

    store_base(r->db->store, &base);
    return index <= applier_skip_until(r) && (base.index >= index || vid_equal(&base.id, &r->node->self.file_version));
}

/* Decides whether an InstallSnapshot needs pages first. If so, it takes the message over, and starts a transfer unless
 * one that will do is running. */
bool receiver_intercept(struct node *n, struct raft_message *m, raft_id from, const char *address)
{
    struct transfer *t = &n->receiver->transfer;

    if (m->install_snapshot.term < n->raft.current_term) {
        return false; /* libraft rejects it */
    }

    /* No pages are needed if this member has what the snapshot covers. */
    if (m->install_snapshot.last_index <= n->raft.last_applied ||
        in_app_db(n->replicas, m->install_snapshot.last_index)) {
        return false;
    }
    if (t->state != IDLE && !t->repairing && t->known && t->from == from &&
        m->install_snapshot.last_index <= t->head.index) {
        /* A newer snapshot, or a resend: the version being fetched covers it too. */
        free_held(&t->held);
        t->held = *m;
        t->held.server_address = NULL;
        return true;
    }
    if (t->state != IDLE) {
        if (t->held.install_snapshot.last_index == m->install_snapshot.last_index && t->from == from) {
            free_held(m); /* a resend, because the transfer takes long */
            return true;
        }
        /* A transfer that is under way is finished, so that the next one brings only the pages that have changed. */
        if (t->state == WRITING || (t->known && !t->start_over && !t->repairing && t->from == from &&
                                       t->held.install_snapshot.term == m->install_snapshot.term)) {
            free_held(m);
            return true;
        }
        stop_receiving(n, true);
    }
    if (!begin_receiving(n->replicas, from, address, false)) {
        free_held(m); /* the leader will send it again */
        return true;
    }
    t->held = *m;
    t->held.server_address = NULL;
    return true;
}

/* Keeps one fetched page: in the page store, or in the file `incoming` if the database is empty. */
static int take_page(struct node *n, uint32_t pgno, const uint8_t *page, struct err *e)
{
    struct transfer *t = &n->receiver->transfer;
    struct database *db = t->replica->db;
    uint32_t node;
    bool fresh;
    int rv;

    if (!t->empty) {
        rv = txn_frame(&t->txn, pgno, &node, &fresh, e);
        if (rv == DUST_OK) {
            store_frame_write(db->store, node, 0, page, db->page_size);
        }
        return rv;
    }

    /* The file has the pages in their order of arrival, so their numbers are kept beside it. */
    if (!ARRAY_MAKE_ROOM(t->pgnos, t->n, t->capacity, 1024)) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    if (pwrite(t->fd, page, db->page_size, (off_t)t->n * db->page_size) != (ssize_t)db->page_size) {
        return err_sys(e, errno != 0 ? errno : ENOSPC, "cannot write %s/incoming", db->dir);
    }
    t->pgnos[t->n++] = pgno;
    return DUST_OK;
}

/* Reads the next page from `incoming`, for struct fold_source. *pgno is 0 after the last. */
static int next_incoming(void *ctx, uint32_t *pgno, const uint8_t **page, struct err *e)
{
    struct node *n = ctx;
    struct transfer *t = &n->receiver->transfer;
    struct database *db = t->replica->db;

    *pgno = 0;
    if (t->at < t->n) {
        if (pread(t->fd, t->page, db->page_size, (off_t)t->at * db->page_size) != (ssize_t)db->page_size) {
            return err_sys(e, errno != 0 ? errno : EIO, "cannot read %s/incoming", db->dir);
        }
        *pgno = t->pgnos[t->at++];
        *page = t->page;
    }
    return DUST_OK;
}

static int rewind_incoming(void *ctx, struct err *e)
{
    (void)e;
    ((struct node *)ctx)->receiver->transfer.at = 0;
    return DUST_OK;
}

static int incoming_in_place(void *ctx, struct err *e)
{
    return database_in_place(((struct node *)ctx)->receiver->transfer.replica->db, e);
}

/* Writes the fetched version to the database file, in the thread pool. */
static void write_run(struct work *work)
{
    struct node *n = work->data;
    struct transfer *t = &n->receiver->transfer;
    struct database *db = t->replica->db;
    struct fold_source src = {.ctx = n,
        .page_size = db->page_size,
        .n_pages_after = t->head.n_pages,
        .id = t->head.id,
        .marked = true,
        .repeat_ok = true,
        .is_new = true,
        .any_page_size = true,
        .next = next_incoming,
        .rewind = rewind_incoming,
        .in_place = incoming_in_place};
    struct err e;

    t->at = 0;
    t->result.code = DUST_OK;
    if (t->empty) {
        pthread_mutex_lock(&db->fold_mutex);
        if (writing_fold(db, &src, false, &t->result) == DUST_OK &&
            database_sums_renew(db, &t->head.id, t->head.n_pages, &e) != DUST_OK) {
            report_err(&n->db->report, &e);
        }
        pthread_mutex_unlock(&db->fold_mutex);
    } else {
        /* adopt_version has made the pages the head, so an ordinary checkpoint writes them. */
        database_hold(db, false);
        database_checkpoint(db, NULL, &t->result);
    }
}

/* Ends the transfer after write_run. If that has succeeded for a snapshot of the first database, libraft now gets the
 * InstallSnapshot that was held back. */
static void write_done(struct work *work)
{
    struct node *n = work->data;
    struct transfer *t = &n->receiver->transfer;
    struct database *db = t->replica->db;
    struct raft_message m = t->held;
    bool compared_only;

    assert(t->state == WRITING);

    /* Also when the instance is closing, for the sake of the next one. If the database was not empty, adopt_version has
     * done this, and entries may have been applied since. */
    if (t->result.code == DUST_OK && t->empty) {
        store_rebase(db->store, &t->head);
        applier_adopt(t->replica, &t->head);
    }
    if (n->stopping) {
        stop_receiving(n, true);
        forget_transfer(n->receiver);
        return;
    }

    /* Something else has taken the file's path. An added database is opened again, but the first has no other place. */
    if ((t->result.code == DUST_EXISTS || t->result.code == DUST_MOVED) && t->replica->id != 0) {
        t->replica->misplaced_ms = node_now(n);
    } else if (t->result.code == DUST_EXISTS && t->empty) {
        stop_receiving(n, true);
        t->result.code = DUST_REFUSED;
        n->events->fail(n, &t->result);
        return;
    }
    if (t->result.code != DUST_OK) {
        report_err(&n->db->report, &t->result); /* the leader will start another transfer */
        stop_receiving(n, true);
        return;
    }
    n->receiver->pages_done += t->head.n_pages;

    /* A repair is also run to verify a file whose checksums were rebuilt. That does not count as repaired damage. */
    compared_only = atomic_exchange(&db->damaged, 0) == 0 && database_unverified(db);
    if (database_unverified(db)) {
        report(&db->report, DUST_OK,
            "compared this member's database with that of %s, because its page checksums had been rebuilt", t->address);
        database_verified(db); /* every page was either equal to the sender's or replaced */
    }
    if (t->repairing) {
        if (!compared_only) {
            metrics_add(&n->db->metrics, METRIC_DAMAGE_REPAIRED, 1);
            report(&db->report, DUST_OK, "repaired this member's database with pages from %s", t->address);
        }
    }
    applier_resume(t->replica);

    /* A repair has no message to deliver, and installer.c holds the one for an added database. */
    if (t->repairing || t->replica->id != 0) {
        stop_receiving(n, true);
        return;
    }
    stop_receiving(n, false);
    m.server_id = t->from;
    m.server_address = t->address;
    memset(&t->held, 0, sizeof t->held);
    if (m.install_snapshot.term == n->raft.current_term) {
        io_deliver(n, &m);
    } else {
        free_held(&m); /* the new leader will send its own, and no page will differ then */
    }
}

/* Make the fetched pages the head in the page store. */
static int adopt_version(struct node *n, struct err *e)
{
    struct transfer *t = &n->receiver->transfer;
    struct database *db = t->replica->db;
    struct txn_page *pages = txn_sorted(&t->txn);
    uint32_t *nodes = malloc((t->txn.n + 1) * sizeof *nodes), count = t->txn.n;
    struct version *aborted = NULL, *next;
    struct head_info own;
    int rv;

    if (pages == NULL || nodes == NULL) {
        rv = err_set(e, DUST_NOMEM, "out of memory");
    } else {
        for (uint32_t i = 0; i < count; i++) {
            nodes[i] = pages[i].node;
        }
        store_agreed(db->store, &own);
        writing_note_commit(db, t->head.n_pages);
        rv = store_agree(db->store, &t->head.id, &own.id, t->head.n_pages, nodes, count, t->head.index, &aborted, e);
        if (rv == DUST_EXISTS) {
            /* The version is a transaction that was staged here. The fetched pages still go on top of it, because pages
             * that it does not change may be corrupt. */
            rv = store_agree(
                db->store, &t->head.id, &t->head.id, t->head.n_pages, nodes, count, t->head.index, &aborted, e);
        }
        if (rv == DUST_OK) {
            txn_disown(&t->txn);
            applier_adopt(t->replica, &t->head); /* from here on entries up to its index are skipped */
            submit_settled(t->replica);

            /* The fetched version may or may not include the other transactions in flight, so their outcome is
             * unknown. */
            if (aborted != NULL) {
                submit_fail(t->replica, DUST_UNKNOWN, SNAPSHOT_TRANSFER_TEXT);
            }
        }
    }
    for (; aborted != NULL; aborted = next) {
        next = aborted->next;
        version_free(aborted);
    }
    free(pages);
    free(nodes);
    return rv;
}

/* Returns the lowest index that the fetched version may have. The fetched version has to include everything that is
 * applied here, and everything in the snapshot. A repair does not insist on a transaction that is half applied: no
 * member has more of it, and if it is this member's own, the rest is not sent until the repair is over. */
static raft_index oldest_wanted(struct node *n)
{
    struct transfer *t = &n->receiver->transfer;
    raft_index applied = store_applied(t->replica->db->store);

    if (t->repairing) {
        return applier_covered(t->replica);
    }
    return t->held.install_snapshot.last_index < applied ? applied : t->held.install_snapshot.last_index;
}

/* Starts writing the fetched version to the file, now that its last page has arrived. */
static void all_fetched(struct node *n)
{
    struct transfer *t = &n->receiver->transfer;
    struct file_note note;
    struct head_info own;
    struct err e;
    int rv;

    assert(t->state == FETCHING && t->known);
    store_agreed(t->replica->db->store, &own);
    if (own.seq != t->own_seq) {
        begin_session(n); /* entries were applied meanwhile, so a page that was equal may differ now */
        return;
    }
    assert(t->head.index >= own.index); /* the database never goes back */

    /* Save the version's index before the file changes. No log leads to that version, so a restart needs the note. */
    note = applier_note(t->replica, &t->head.id, t->head.index);
    rv = replica_save_note(t->replica, &note, &e);
    if (rv == DUST_OK && !t->empty) {
        rv = adopt_version(n, &e);
    }
    if (rv == DUST_OK) {
        t->work.data = n;
        t->state = WRITING;
        work_queue(&n->loop, &t->work, write_run, write_done);
        return;
    }
    report_err(&n->db->report, &e);
    stop_receiving(n, true);
}

/* Discards the session. The request is backdated, so that receiver_tick begins the next one after START_OVER_MS. */
static void start_over_soon(struct node *n)
{
    struct transfer *t = &n->receiver->transfer;

    t->start_over = true;
    t->asked_ms = node_now(n) - RETRY_MS + START_OVER_MS;
}

static bool is_awaited_reply(const struct transfer *t, const struct note *note)
{
    return t->state == FETCHING && !t->start_over && fetch_reply_answers(note, t->session, t->next_pgno);
}

/* Acts on a reply that has an error instead of pages. */
static void handle_refusal(struct node *n, const struct note *note)
{
    struct transfer *t = &n->receiver->transfer;

    /* The sender has dropped the database. The installer skips it, and the log will bring the drop. */
    if (note->code == DUST_NOTFOUND && t->replica->row != NULL) {
        t->replica->row->is_doomed = true;
        stop_receiving(n, true);
        return;
    }

    /* The sender cannot read the page either, so asking it again would not help. */
    if (note->code == DUST_IO && t->repairing) {
        n->events->repair_refused(t->replica);
        stop_receiving(n, true);
        return;
    }
    n->events->transfer_refused(n, note);
    t->asked_ms = node_now(n) - RETRY_MS / 2; /* the request is repeated a little later */
}

/* Did the earlier replies of this session describe another version? */
static bool has_version_changed(const struct transfer *t, const struct fetch_reply *r)
{
    if (!t->known) {
        return false;
    }
    return !vid_equal(&t->head.id, &r->id) || t->head.n_pages != r->n_pages;
}

/* Logs now and then how far a long transfer has come. These lines bypass report(), where they would displace the recent
 * errors. */
static void log_progress(struct node *n, uint32_t n_pages)
{
    struct receiver *r = n->receiver;
    const struct transfer *t = &r->transfer;
    const struct report *to = &n->db->report;
    uint64_t now = node_now(n);
    char text[ADDRESS_TEXT_MAX + 128];

    if (r->bytes == 0 || now - r->last_page_ms > PROGRESS_PAUSE_MS) {
        r->bytes = 0;
        r->next_log_ms = now + PROGRESS_QUIET_MS;
    }
    r->bytes += (uint64_t)n_pages * t->replica->db->page_size;
    r->last_page_ms = now;
    if (now < r->next_log_ms || r->bytes < PROGRESS_QUIET_BYTES || t->repairing || to->log == NULL) {
        return;
    }
    r->next_log_ms = now + PROGRESS_EVERY_MS;
    snprintf(text, sizeof text, "receiving the data from %s: %u MB so far, and %u %% of the current database",
        t->address, (unsigned)(r->bytes / 1000000),
        t->next_pgno <= t->head.n_pages ? (unsigned)((uint64_t)t->next_pgno * 100 / t->head.n_pages) : 100);
    to->log(to->log_ctx, DUST_OK, text);
}

/* Keeps the reply's pages, and asks for the next ones if there are any. */
static void take_reply(struct node *n, struct fetch_reply *r)
{
    struct transfer *t = &n->receiver->transfer;
    const uint8_t *page;
    uint32_t pgno;
    struct err e;

    if (!t->known) {
        t->known = true;
        t->head = (struct head_info){.index = r->index, .id = r->id, .n_pages = r->n_pages};
    }
    while (fetch_reply_next(r, &pgno, &page)) {
        int rv = take_page(n, pgno, page, &e);

        if (rv != DUST_OK) {
            report_err(&n->db->report, &e);
            stop_receiving(n, true);
            return;
        }
    }
    t->tries = 0;
    t->next_pgno += r->n;
    log_progress(n, r->n);
    if (t->next_pgno > t->head.n_pages) {
        all_fetched(n);
    } else {
        request_pages(n);
    }
}

/* Checks a reply from the sender, and takes its pages if they belong to the version that is being fetched. */
void receiver_received(struct node *n, const struct note *note)
{
    struct transfer *t = &n->receiver->transfer;
    struct fetch_reply r;
    bool is_valid;

    if (!is_awaited_reply(t, note)) {
        return;
    }
    if (note->code != DUST_OK) {
        handle_refusal(n, note);
        return;
    }
    is_valid = fetch_reply_decode(note, t->next_pgno, t->replica->db->page_size, &r);

    /* Pages of two versions must not be mixed, so the transfer starts again from page 1. */
    if (!is_valid || has_version_changed(t, &r)) {
        start_over_soon(n);
        return;
    }
    if (r.index < oldest_wanted(n)) { /* the sender is behind this member */
        if (t->repairing) {
            start_over_soon(n);
        } else {
            stop_receiving(n, true); /* the leader will start another transfer */
        }
        return;
    }
    take_reply(n, &r);
}

/* Repeats a request that has had no reply, or gives the transfer up after too many tries or when its sender no longer
 * counts. */
void receiver_tick(struct node *n)
{
    struct transfer *t = &n->receiver->transfer;
    uint64_t now = node_now(n);

    if (t->state == FETCHING && now - t->asked_ms >= RETRY_MS) {
        bool gone = t->repairing ? !n->events->repair_may_ask(t->replica, t->from)
                                 : t->held.install_snapshot.term != n->raft.current_term;

        if (++t->tries > TRIES_MAX || gone) {
            stop_receiving(n, true); /* the leader will start another transfer */
        } else if (t->start_over) {
            begin_session(n);
        } else {
            request_pages(n);
        }
    }
}

void receiver_stop(struct node *n)
{
    const struct transfer *t = &n->receiver->transfer;

    if (t->state == WRITING) {
        return; /* the event loop waits for the thread pool, and write_done cleans up */
    }
    if (t->state == FETCHING) {
        stop_receiving(n, true);
    }
    forget_transfer(n->receiver);
}
