/* The catalog is a part of the state machine. It repeats the parent check on the headers of entries (chain.h), so it
 * knows the head of every database without opening any. A database's own pages follow later, when it is awake
 * (databases/database_cache.c). Until then its entries wait in the log.
 *
 *   absent ──create──▶ without content ──its first transaction──▶ with content ──drop──▶ dropped ──its file is set
 *                           └──drop, or withdraw────────────────────────────────────────────▲        aside──▶ absent
 *
 *   clean ──an entry──▶ dirty ──a Raft snapshot begins──▶ owed ──a checkpoint──▶ clean, or dirty
 *
 * Invariants
 *   - The first create of a name wins. Its index is the database's id, so an id is never reused.
 *   - A rename changes only names, and the leader has checked it (renames.h). The files follow later (name_records.c).
 *   - An entry about a database that is absent or dropped has no effect.
 *   - The log is compacted up to an index only when every file holds its entries up to there.
 *   - The catalog never goes back. When libraft is restarted, the entries that it has seen are only counted.
 *
 * Failure cases
 *   - A database cannot be opened or checkpointed: the snapshot is given up, and the log grows. The others go on.
 *   - The leader sends a snapshot: the catalog takes it over at once, and the files follow (transfer/installer.c). If
 *     that is abandoned, the catalog stays ahead of the log, which is harmless because all of it is committed.
 *   - The process crashes: the catalog is built again from the last snapshot and the log. */
#include "raft/replication/catalog.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/state.h"
#include "raft/replication/fsm.h"
#include "raft/replication/heads.h"
#include "raft/replication/name_records.h"
#include "raft/replication/renames.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/array.h"
#include "vfs/util/clock.h"

#define OWED_PATIENCE_MS 10000U /* without a row being saved */
#define SNAPSHOT_PAUSE_MS 2000U /* after a snapshot was given up */

struct catalog {
    bool is_paused;
    struct catalog_row **rows;
    unsigned n, room;
    unsigned n_dropped, n_streams;
    raft_index index; /* of the last entry that it has seen */
    bool is_in_use;
    _Atomic raft_index published; /* a recent position, for other threads */

    struct vid digest;     /* of the heads of the rows that are not dropped; all zeros if there is none */
    struct heads *digests; /* the recent ones; NULL while it is not in use */

    struct catalog_row *first[ROW_QUEUES], *last[ROW_QUEUES];

    unsigned n_owed; /* under the node's mutex */
    bool gives_up;   /* likewise */
    uint64_t paused_until_ms;
};

struct catalog *catalog_new(void)
{
    return calloc(1, sizeof(struct catalog));
}

void catalog_deinit(struct node *n)
{
    struct catalog *c = n->catalog;

    for (unsigned i = 0; i < c->n; i++) {
        free(c->rows[i]->failure);
        free(c->rows[i]);
    }
    free((void *)c->rows);
    free(c->digests);
}

/* ---- looking ---- */

bool catalog_in_use(const struct node *n)
{
    return n->catalog->is_in_use;
}

unsigned catalog_size(const struct node *n)
{
    return n->catalog->n;
}

unsigned catalog_count(const struct node *n)
{
    return n->catalog->n - n->catalog->n_dropped;
}

struct catalog_row *catalog_at(const struct node *n, unsigned i)
{
    return n->catalog->rows[i];
}

/* Returns the position of the first row whose id is not lower than this one. */
static unsigned place_of(const struct catalog *c, uint64_t id)
{
    unsigned low = 0, high = c->n;

    while (low < high) {
        unsigned middle = low + (high - low) / 2;

        if (c->rows[middle]->listing.id < id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct catalog_row *catalog_find(const struct node *n, uint64_t id)
{
    const struct catalog *c = n->catalog;
    unsigned i = place_of(c, id);

    return i < c->n && c->rows[i]->listing.id == id ? c->rows[i] : NULL;
}

static struct catalog_row *find_name(const struct catalog *c, const char *name, bool is_dropped)
{
    for (unsigned i = 0; i < c->n; i++) {
        if ((c->rows[i]->dropped_at != 0) == is_dropped && strcmp(c->rows[i]->listing.name, name) == 0) {
            return c->rows[i];
        }
    }
    return NULL;
}

struct catalog_row *catalog_named(const struct node *n, const char *name)
{
    return find_name(n->catalog, name, false);
}

bool catalog_name_is_taken(const struct node *n, const struct catalog_row *row)
{
    const struct catalog_row *oldest =
        n->catalog->n_dropped != 0 ? find_name(n->catalog, row->listing.name, true) : NULL;

    return (oldest != NULL && oldest != row) || name_records_cover_name(n, row);
}

uint64_t catalog_bytes_below(const struct node *n, uint64_t id)
{
    const struct catalog *c = n->catalog;
    uint64_t bytes = 0;

    for (unsigned i = 0; i < c->n && c->rows[i]->listing.id < id; i++) {
        const struct listing *l = &c->rows[i]->listing;

        bytes += c->rows[i]->dropped_at == 0 ? (uint64_t)l->page_size * l->n_pages : 0;
    }
    return bytes;
}

/* Combines two ids by XOR, so mixing the same id in again takes it out. */
static void mix(struct vid *into, const struct vid *other)
{
    for (size_t i = 0; i < sizeof into->b; i++) {
        into->b[i] ^= other->b[i];
    }
}

struct vid catalog_seed(const struct vid *cluster, uint64_t id)
{
    return chain_seed(cluster, id);
}

raft_index catalog_position(const struct node *n)
{
    raft_index applied = fsm_stuck(n) == NULL && n->state != NODE_FAILED ? n->raft.last_applied : 0;

    return applied > n->catalog->index ? applied : n->catalog->index;
}

void catalog_publish(struct node *n)
{
    atomic_store_explicit(&n->catalog->published, catalog_position(n), memory_order_release);
}

raft_index catalog_published(const struct node *n)
{
    return n->catalog->published;
}

bool catalog_mix_heads(const struct node *n, raft_index index, struct vid *version)
{
    const struct catalog *c = n->catalog;
    const struct vid *digest = c->is_in_use ? heads_at(c->digests, index) : &c->digest;

    if (digest == NULL || index > catalog_position(n)) {
        return false;
    }
    mix(version, digest);
    return true;
}

/* ---- waking ---- */

#ifndef NDEBUG
static const bool transitions[ROW_IMPORTING + 1][ROW_IMPORTING + 1] = {
    [ROW_ASLEEP] = {[ROW_OPENING] = true, [ROW_IMPORTING] = true, [ROW_CLOSING] = true},
    [ROW_OPENING] = {[ROW_AWAKE] = true, [ROW_ASLEEP] = true},
    [ROW_AWAKE] = {[ROW_CLOSING] = true},
    [ROW_CLOSING] = {[ROW_ASLEEP] = true},
    [ROW_IMPORTING] = {[ROW_ASLEEP] = true},
};
#endif

void catalog_set_state(struct catalog_row *row, enum row_state to)
{
    assert(transitions[row->state][to]);
    assert((row->replica != NULL) == (to == ROW_AWAKE));
    row->state = to;
}

void catalog_enqueue(struct node *n, struct catalog_row *row, enum row_queue queue)
{
    struct catalog *c = n->catalog;

    if (!row->is_queued[queue]) {
        row->is_queued[queue] = true;
        row->next[queue] = NULL;
        *(c->first[queue] != NULL ? &c->last[queue]->next[queue] : &c->first[queue]) = row;
        c->last[queue] = row;
    }
}

struct catalog_row *catalog_dequeue(struct node *n, enum row_queue queue)
{
    struct catalog_row *row = n->catalog->first[queue];

    if (row != NULL) {
        n->catalog->first[queue] = row->next[queue];
        row->is_queued[queue] = false;
    }
    return row;
}

bool catalog_has_queued(const struct node *n, enum row_queue queue)
{
    return n->catalog->first[queue] != NULL;
}

void catalog_set_paused(struct node *n, bool is_paused)
{
    n->catalog->is_paused = is_paused;
}

bool catalog_is_paused(const struct node *n)
{
    return n->catalog->is_paused;
}

bool catalog_is_handed_out(const struct node *n, const struct catalog_row *row)
{
    return n->catalog->is_paused && row->dropped_at == 0 && !is_file_store(row->listing.name);
}

void catalog_want(struct node *n, struct catalog_row *row)
{
    row->wanted_ms = row->used_ms = node_now(n);
    if (row->state == ROW_ASLEEP) {
        catalog_enqueue(n, row, QUEUE_WANTED);
    }
}

/* ---- compaction ---- */

#ifndef NDEBUG
/* Compares the catalog's sums with its rows. It takes too long to do that for every entry. */
static void assert_consistent(const struct node *n)
{
    const struct catalog *c = n->catalog;
    unsigned n_dropped = 0, n_streams = 0, n_owed = 0;
    struct vid digest = {{0}};

    for (unsigned i = 0; i < c->n; i++) {
        const struct catalog_row *row = c->rows[i];

        assert(i == 0 || c->rows[i - 1]->listing.id < row->listing.id);
        n_dropped += row->dropped_at != 0;
        n_streams += !vid_none(&row->stream.id);
        n_owed += row->owed_until != 0;
        if (row->dropped_at == 0) {
            /* The log still has what the file lacks. */
            assert(n->stopping || !row_is_dirty(row) || row->last_entry > inside_snapshot_index(&n->raft));
            mix(&digest, &row->listing.head);
        }
    }
    assert(n_dropped == c->n_dropped && n_streams == c->n_streams && n_owed == c->n_owed);
    /* A member that leaves removes its rows, but the digest remains the cluster's. */
    assert(n->releases_databases || vid_equal(&digest, &c->digest));
}
#else
#define assert_consistent(n) ((void)0)
#endif

/* Stops a Raft snapshot from waiting for this row, and wakes the thread in catalog_await_saved. */
static void clear_owed(struct node *n, struct catalog_row *row)
{
    if (row->owed_until != 0) {
        row->owed_until = 0;
        pthread_mutex_lock(&n->mutex);
        n->catalog->n_owed--;
        pthread_cond_broadcast(&n->cond);
        pthread_mutex_unlock(&n->mutex);
    }
}

void catalog_note_saved(struct node *n, struct catalog_row *row, const struct vid *version, raft_index index)
{
    if (index >= row->saved_until) {
        row->saved = *version;
        row->saved_until = index;
    }
    if (row->saved_until >= row->owed_until) {
        clear_owed(n, row);
    }
}

bool catalog_may_snapshot(const struct node *n)
{
    const struct catalog *c = n->catalog;

    return c->n_streams == 0 && c->index <= n->raft.last_applied && node_now(n) >= c->paused_until_ms &&
           !n->releases_databases && name_records_are_saved(n);
}

/* Encodes the listings for a Raft snapshot, and marks the rows whose files have to be saved before the log may be
 * compacted. */
bool catalog_begin_snapshot(struct node *n, struct descriptor *d)
{
    struct catalog *c = n->catalog;
    unsigned n_owed = 0;
    size_t len = 0;
    uint8_t *bytes;

    if (!c->is_in_use) {
        return true;
    }
    for (unsigned i = 0; i < c->n; i++) {
        len += listing_size(&c->rows[i]->listing);
    }
    bytes = malloc(len + 1);
    if (bytes == NULL) {
        return false;
    }
    d->has_catalog = true;
    d->has_renames = renames_in_use(n);
    d->listings = bytes;
    for (unsigned i = 0; i < c->n; i++) {
        struct catalog_row *row = c->rows[i];

        if (row->dropped_at == 0) {
            listing_write(&row->listing, bytes + d->listings_len);
            d->listings_len += listing_size(&row->listing);
        }

        /* A dropped row is owed until it is removed: the snapshot does not list it, so a restart would leave its files
         * behind. */
        row->owed_until = row->dropped_at != 0 ? UINT64_MAX : row_is_dirty(row) ? row->last_entry : 0;
        n_owed += row->owed_until != 0;
    }
    pthread_mutex_lock(&n->mutex);
    c->n_owed = n_owed;
    c->gives_up = false;
    pthread_mutex_unlock(&n->mutex);
    return true;
}

/* Waits in the thread pool until every row that a Raft snapshot is owed has been saved. False: the snapshot has to be
 * given up. */
bool catalog_await_saved(struct node *n)
{
    struct catalog *c = n->catalog;
    struct timespec until = deadline_in_ms(OWED_PATIENCE_MS);
    bool is_saved;

    pthread_mutex_lock(&n->mutex);
    for (unsigned before = c->n_owed; c->n_owed != 0 && !c->gives_up; before = c->n_owed) {
        int rv = pthread_cond_timedwait(&n->cond, &n->mutex, &until);

        /* The time limit is on a lack of progress, so that any number of databases can be saved. */
        if (c->n_owed != before) {
            until = deadline_in_ms(OWED_PATIENCE_MS);
        } else if (rv != 0) {
            break;
        }
    }
    is_saved = c->n_owed == 0 && !c->gives_up;
    pthread_mutex_unlock(&n->mutex);
    return is_saved;
}

/* Ends a Raft snapshot's wait for the rows, and gives the snapshot up if any is still owed. */
void catalog_end_snapshot(struct node *n)
{
    struct catalog *c = n->catalog;

    assert_consistent(n);
    if (c->n_owed == 0) { /* only this thread changes it */
        return;
    }

    /* Rows are still owed, so the snapshot is given up. Pause before the next, which would probably fail too. */
    pthread_mutex_lock(&n->mutex);
    c->gives_up = true;
    c->n_owed = 0;
    pthread_cond_broadcast(&n->cond);
    pthread_mutex_unlock(&n->mutex);
    for (unsigned i = 0; i < c->n; i++) {
        c->rows[i]->owed_until = 0;
    }
    c->paused_until_ms = node_now(n) + SNAPSHOT_PAUSE_MS;
}

/* ---- rows ---- */

static void set_stream(struct catalog *c, struct catalog_row *row, struct stream stream)
{
    c->n_streams += (unsigned)!vid_none(&stream.id) - (unsigned)!vid_none(&row->stream.id);
    row->stream = stream;
}

/* Frees a row whose files are gone, after taking it out of the queues and the counts. */
void catalog_remove(struct node *n, struct catalog_row *row)
{
    struct catalog *c = n->catalog;
    unsigned i = place_of(c, row->listing.id);

    assert(i < c->n && c->rows[i] == row && row->state == ROW_ASLEEP);
    for (enum row_queue queue = 0; queue < ROW_QUEUES; queue++) {
        while (row->is_queued[queue]) { /* the others keep their order among themselves */
            struct catalog_row *other = catalog_dequeue(n, queue);

            if (other != row) {
                catalog_enqueue(n, other, queue);
            }
        }
    }
    clear_owed(n, row);
    name_records_row_removed(n, row);
    set_stream(c, row, (struct stream){.next_chunk = 0});
    c->n_dropped -= row->dropped_at != 0;
    memmove((void *)&c->rows[i], (void *)&c->rows[i + 1], (--c->n - i) * sizeof(struct catalog_row *));
    free(row->failure);
    free(row);
}

/* Marks the catalog as in use, and allocates the history of its digests. False: out of memory. */
static bool begin_use(struct catalog *c)
{
    if (c->digests == NULL && (c->digests = calloc(1, sizeof *c->digests)) != NULL) {
        heads_begin(c->digests, 0, &c->digest);
    }
    c->is_in_use = c->digests != NULL;
    return c->is_in_use;
}

/* Inserts a row in the order of the ids. A new row has no file, which is right for its seed. NULL: out of memory. */
static struct catalog_row *add_row(struct node *n, const struct listing *listing)
{
    struct catalog *c = n->catalog;
    unsigned i = place_of(c, listing->id);
    struct catalog_row *row;

    // NOLINTNEXTLINE(bugprone-sizeof-expression): the items are pointers
    if (!ARRAY_MAKE_ROOM(c->rows, c->n, c->room, 16)) {
        return NULL;
    }
    row = calloc(1, sizeof *row);
    if (row != NULL) {
        row->listing = *listing;
        row->saved = catalog_seed(&n->self.cluster, listing->id);
        row->saved_until = listing->id;
        memmove((void *)&c->rows[i + 1], (void *)&c->rows[i], (c->n++ - i) * sizeof(struct catalog_row *));
        c->rows[i] = row;
        name_records_row_added(n, row);
    }
    return row;
}

static void drop_row(struct node *n, struct catalog_row *row, raft_index index)
{
    assert(row->dropped_at == 0);
    row->dropped_at = index;
    n->catalog->n_dropped++;
    if (row->replica != NULL) { /* before a reader that waits for this index goes on */
        store_set_state(row->replica->db->store, STORE_LEFT);
    }
    set_stream(n->catalog, row, (struct stream){.next_chunk = 0});
    catalog_enqueue(n, row, QUEUE_BACKGROUND);
}

/* ---- entries ---- */

static struct listing new_listing(const struct node *n, raft_index index, const struct envelope *v)
{
    struct listing l = {
        .id = index, .importer = v->database, .head = catalog_seed(&n->self.cluster, index), .index = index};

    memcpy(l.name, v->body, v->len);
    return l;
}

/* Applies an entry that creates a database. False: out of memory. */
static bool create(struct node *n, raft_index index, const struct envelope *v)
{
    struct catalog *c = n->catalog;
    struct listing l = new_listing(n, index, v);

    if (!begin_use(c)) {
        return false;
    }

    /* The first create of a name wins. A later one, or one too many, has no effect and is no error. */
    if (catalog_named(n, l.name) != NULL || catalog_count(n) == DATABASES_MAX) {
        return true;
    }
    if (add_row(n, &l) == NULL) {
        return false;
    }
    mix(&c->digest, &l.head);
    heads_note(c->digests, index, &c->digest);
    return true;
}

/* Repeats the parent check on one chunk, and moves the row's head if the chunk completes a transaction. */
static void follow_chunk(struct node *n, struct catalog_row *row, raft_index index, const struct envelope *v)
{
    struct catalog *c = n->catalog;
    struct listing *l = &row->listing;
    struct stream stream = row->stream;
    struct vid before = l->head;
    struct entry chunk;

    assert(row->dropped_at == 0 && index == c->index);
    if (entry_peek(v->body, v->len, &chunk) && chain_step(&l->head, &stream, &chunk)) {
        /* An importer whose file has gone sends the one page of a new database, and has no file with that. */
        bool is_import = !row_has_content(row) && chunk.n_pages_after > 1;
        uint64_t writer = is_import ? l->importer : chunk.origin;

        row->was_written_here = row->was_written_here || (writer != 0 && writer == n->self.id);
        if (!row_has_content(row)) {
            l->born = l->head;
            l->born_index = index;
            l->page_size = chunk.page_size;
        }
        l->index = index;
        l->n_pages = chunk.n_pages_after;

        /* Take the old head out of the digest, and put the new one in. */
        mix(&c->digest, &before);
        mix(&c->digest, &l->head);
        heads_note(c->digests, index, &c->digest);
    }
    set_stream(c, row, stream);
}

/* Applies the part of an entry that is the same on every member. A restore repeats it (tools/dust/archive/core/ledger.c).
 * False: out of memory. */
static bool take_entry(struct node *n, raft_index index, const struct envelope *v)
{
    struct catalog *c = n->catalog;
    struct catalog_row *row = v->kind != ENVELOPE_CREATE ? catalog_find(n, v->database) : NULL;

    /* The catalog can be ahead of libraft, after a start or a snapshot. */
    if (index <= c->index) {
        return true;
    }
    if (v->kind == ENVELOPE_CREATE && !create(n, index, v)) {
        return false;
    }
    if (v->kind == ENVELOPE_RENAME && !renames_apply(n, index, v)) {
        return false;
    }
    c->index = index;
    if (row == NULL || row->dropped_at != 0 || v->kind == ENVELOPE_RENAME) {
        return true;
    }
    if (v->kind == ENVELOPE_CHUNK) {
        follow_chunk(n, row, index, v);
    } else if (v->kind == ENVELOPE_CANCEL) {
        set_stream(c, row, (struct stream){.next_chunk = 0});
    } else if (v->kind == ENVELOPE_DROP || !row_has_content(row)) {
        /* A drop always counts, and a withdrawal only while the database has no content. */
        drop_row(n, row, index);
        mix(&c->digest, &row->listing.head);
        heads_note(c->digests, index, &c->digest);
    }
    return true;
}

/* Applies a committed entry to the catalog, and notes that its database's file now lacks that entry. */
int catalog_apply(struct node *n, raft_index index, const struct envelope *v, struct catalog_row **out, struct err *e)
{
    bool is_transaction = v->kind == ENVELOPE_CHUNK || v->kind == ENVELOPE_CANCEL;
    struct catalog_row *row;

    *out = NULL;
    if (!take_entry(n, index, v)) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    catalog_publish(n);

    /* The rest is about this member's file, and is also done for an entry that the catalog had seen already. */
    row = is_transaction ? catalog_find(n, v->database) : NULL;
    if (row == NULL || (row->dropped_at != 0 && index > row->dropped_at)) {
        return DUST_OK;
    }
    if (!row_is_dirty(row) && row->state != ROW_AWAKE && row->saved_until < index) {
        row->saved_until = index - 1; /* where its replay begins */
    }
    row->last_entry = index > row->last_entry ? index : row->last_entry;
    row->used_ms = node_now(n);
    if (!row_has_content(row) && vid_none(&row->stream.id) && index >= n->catalog->index) {
        catalog_note_saved(n, row, &row->saved, index); /* nothing has come of its chunks */
    } else if (row->state == ROW_ASLEEP && row_is_dirty(row)) {
        /* Wake the database, because the log cannot be compacted until its file has the entry. */
        catalog_enqueue(n, row, QUEUE_BACKGROUND);
    }
    *out = row;
    return DUST_OK;
}

/* ---- Raft snapshots ---- */

/* Undoes add_missing_rows. An id is the index of the entry that created the database, so rows beyond the catalog's
 * index are a snapshot's. */
static void remove_added_rows(struct node *n)
{
    struct catalog *c = n->catalog;

    while (c->n != 0 && c->rows[c->n - 1]->listing.id > c->index) {
        catalog_remove(n, c->rows[c->n - 1]);
    }
}

/* Adds a row for each database that only the snapshot has, or none if memory runs out. */
static int add_missing_rows(struct node *n, const struct descriptor *d)
{
    struct listing l;
    size_t at = 0;

    while (listing_read(d->listings, d->listings_len, &at, &l)) {
        const struct catalog_row *row = catalog_find(n, l.id);

        if (row == NULL) {
            row = add_row(n, &l);
        }
        if (row == NULL) {
            remove_added_rows(n);
            return DUST_NOMEM;
        }
    }
    return DUST_OK;
}

/* Takes all steps of an adoption that can fail. */
static int prepare_adoption(struct node *n, raft_index index, const struct descriptor *d)
{
    if (d->has_catalog) {
        bool has_memory = begin_use(n->catalog);

        if (!has_memory) {
            return DUST_NOMEM;
        }
        has_memory = renames_adopt(n, index, d);
        if (!has_memory) {
            return DUST_NOMEM;
        }
    }
    return add_missing_rows(n, d);
}

static void adopt_listing(struct node *n, struct catalog_row *row, const struct listing *l)
{
    if (strcmp(row->listing.name, l->name) != 0) {
        name_records_begin_move(n, row);
    }
    row->listing = *l;
    set_stream(n->catalog, row, (struct stream){.next_chunk = 0});
    mix(&n->catalog->digest, &l->head);
}

/* Gives each row its listing from the snapshot, or drops it if it has none. Both are in the order of their ids. */
static void adopt_listings(struct node *n, raft_index index, const struct descriptor *d)
{
    struct catalog *c = n->catalog;
    size_t at = 0;

    c->digest = (struct vid){{0}};
    for (unsigned i = 0; i < c->n; i++) {
        struct catalog_row *row = c->rows[i];
        struct listing l;
        size_t next = at;
        bool has_listing = listing_read(d->listings, d->listings_len, &next, &l);

        if (has_listing && l.id == row->listing.id) {
            at = next;
            adopt_listing(n, row, &l);
        } else if (row->dropped_at == 0) {
            drop_row(n, row, index);
        }
    }
}

/* Replaces the catalog with what a Raft snapshot at this index lists, unless the catalog is further. */
static int adopt(struct node *n, raft_index index, const struct descriptor *d)
{
    struct catalog *c = n->catalog;
    int rv;

    if (index <= c->index) {
        return DUST_OK;
    }

    /* Allocate first, so that a failure leaves no listing half changed. */
    rv = prepare_adoption(n, index, d);
    if (rv != DUST_OK) {
        return rv;
    }
    adopt_listings(n, index, d);
    c->index = index;
    if (c->is_in_use) {
        heads_begin(c->digests, index, &c->digest);
    }
    return DUST_OK;
}

/* Deals with the creates in this member's log that a snapshot skips. After a power loss, the member may have files of
 * databases whose creation it does not know to be committed. Those that the snapshot does not list get a dropped row.
 * It touches only a file that has this id in its label. Those that it lists under another name move. */
static void drop_forgotten(struct node *n, raft_index after, raft_index index)
{
    raft_index offset = inside_offset(&n->raft), last = inside_last_index(&n->raft);

    for (raft_index i = (after > offset ? after : offset) + 1; i <= index && i <= last; i++) {
        const struct raft_entry *entry = inside_entry(&n->raft, i);
        struct catalog_row *row;
        struct listing l;
        struct envelope v;

        if (entry == NULL || entry->type != RAFT_COMMAND ||
            envelope_read(entry->buf.base, entry->buf.len, &v, NULL) != DUST_OK || v.kind != ENVELOPE_CREATE) {
            continue;
        }
        l = new_listing(n, i, &v);
        row = catalog_find(n, i);
        if (row != NULL) {
            if (strcmp(row->listing.name, l.name) != 0 && name_records_note_row(n, row, l.name, index)) {
                name_records_note_index(n, index);
                name_records_begin_move(n, row);
            }
            continue;
        }
        row = catalog_named(n, l.name);
        if (row != NULL && row->listing.id <= i && !renames_in_use(n)) {
            continue; /* an earlier database had the name, so this create had no effect */
        }
        row = add_row(n, &l);
        if (row != NULL) {
            drop_row(n, row, index);
        }
    }
}

int catalog_adopt(struct node *n, raft_index index, const struct descriptor *d)
{
    raft_index before = n->catalog->index;
    int rv = adopt(n, index, d);

    if (rv == DUST_OK && d->has_catalog) {
        drop_forgotten(n, before, index);
    }
    return rv;
}

void catalog_installed(struct node *n, raft_index index, const struct descriptor *d)
{
    struct listing l;
    size_t at = 0;

    while (listing_read(d->listings, d->listings_len, &at, &l)) {
        struct catalog_row *row = catalog_find(n, l.id);

        if (row != NULL && row->saved_until < index) {
            catalog_note_saved(n, row, &l.head, index);
        }
    }
}

/* Builds the catalog at a start, from the name records, the Raft snapshot and the committed part of the log. */
int catalog_load(struct node *n, const struct raft_snapshot *snapshot, raft_index start,
    const struct raft_entry *entries, size_t n_entries, raft_index committed, struct err *e)
{
    struct descriptor d;
    struct envelope v;
    int rv = name_records_load(n, e);

    if (rv != DUST_OK) {
        return rv;
    }
    if (snapshot != NULL && snapshot->n_bufs == 1 &&
        descriptor_read(snapshot->bufs[0].base, snapshot->bufs[0].len, &d) == DUST_OK) {
        if (adopt(n, snapshot->index, &d) != DUST_OK) {
            return err_set(e, DUST_NOMEM, "out of memory");
        }
        catalog_installed(n, snapshot->index, &d);
    }

    /* libraft applies nothing without a leader, so take in the entries that are known to be committed now. */
    for (size_t i = 0; i < n_entries && start + i <= committed; i++) {
        if (entries[i].type != RAFT_COMMAND) {
            continue;
        }
        if (envelope_read(entries[i].buf.base, entries[i].buf.len, &v, NULL) != DUST_OK) {
            break; /* fsm.c says so when it comes to that entry */
        }
        if (!take_entry(n, start + i, &v)) {
            return err_set(e, DUST_NOMEM, "out of memory");
        }
    }
    name_records_loaded(n);
    return DUST_OK;
}
