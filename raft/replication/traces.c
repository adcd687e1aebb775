/* A rename changes a name in the catalog at once, and the files follow (databases/database_cache.c). They follow the catalog
 * wherever it stands, and after a power loss it may stand before a rename that they have followed already. So a member
 * keeps traces on its disk: for a renamed database, every name that its files may have. The label in the data directory
 * tells whether they do.
 *
 *   in place ──its name changes, or it has a trace of another name at the start──▶ leaving
 *   leaving ──it is closed, and its files are moved from any trace to the stand-in's path──▶ parked
 *   parked ──its name is a trace on disk and no other row's, and the files get it if it is free──▶ in place
 *   parked ──its name changes──▶ leaving
 *
 * The stand-in's path depends only on the id, so a leaving database waits for no other, and swaps need no order.
 *
 * Invariants
 *   - The files of a database are parked, or at a trace on disk, or at a name that a replay of the log gives it.
 *   - So a Raft snapshot is taken or installed only when the traces are on disk, and the trace of the present name
 *     stays until a snapshot has that name.
 *   - Only a database that is in place is opened or set aside, and none while a leaving one has a trace of its name.
 *
 * Failure cases
 *   - The process ends during a move: the trace of the former name is still there, so the move is repeated.
 *   - The log is applied again: the only trace is the last name, and nothing moves.
 *   - A power loss takes the rename out of the log, and no leader brings it back at once: the files move back, and forth
 *     again when it comes.
 *   - The member was away: the Raft snapshot has the new name, and the catalog still has the former one.
 *   - Another file has the new name: the files stay parked, as a stand-in (databases/placement.h).
 *   - The traces cannot be saved: the database stays parked and the log grows, until they can.
 *   - Their file is corrupt: the log gives all names since the last snapshot again. */
#include "raft/replication/traces.h"

#include <stdlib.h>
#include <string.h>

#include "raft/core/state.h"
#include "raft/storage/trace_file.h"

struct traces {
    struct trace *unclaimed;   /* of databases that the catalog does not have yet, by ascending id */
    struct trace *directories; /* the oldest first */
    unsigned n_leaving;        /* rows */
    raft_index index;          /* of the newest change of a name that was noted, also before this start */
    raft_index pruned_index;   /* `index` when nothing was left to prune */

    uint64_t serial;       /* counts the changes */
    uint64_t added_serial; /* its value when a trace was last added */
    uint64_t saved_serial; /* its value when the traces were last saved */
    bool is_loaded;
};

struct traces *traces_new(void)
{
    return calloc(1, sizeof(struct traces));
}

/* ---- lists ---- */

/* Returns the place of the trace with this name, or the end of the list. */
static struct trace **find(struct trace **at, const char *name)
{
    while (*at != NULL && strcmp((*at)->name, name) != 0) {
        at = &(*at)->next;
    }
    return at;
}

static struct trace *new_trace(uint64_t id, const char *name, const char *to)
{
    size_t name_size = strlen(name) + 1, to_size = strlen(to) + 1;
    struct trace *t = calloc(1, sizeof *t + name_size + to_size);

    if (t != NULL) {
        t->id = id;
        memcpy(t->name, name, name_size);
        t->to = memcpy(t->name + name_size, to, to_size);
    }
    return t;
}

static bool append(struct traces *s, struct trace **end, uint64_t id, const char *name, const char *to)
{
    *end = new_trace(id, name, to);
    if (*end != NULL) {
        (*end)->serial = s->added_serial = ++s->serial;
    }
    return *end != NULL;
}

static void remove_at(struct trace **at)
{
    struct trace *t = *at;

    *at = t->next;
    free(t);
}

static void clear(struct trace **list)
{
    while (*list != NULL) {
        remove_at(list);
    }
}

static void set_move(struct traces *s, struct catalog_row *row, enum row_move move)
{
    s->n_leaving += (unsigned)(move == MOVE_LEAVING) - (unsigned)(row->move == MOVE_LEAVING);
    row->move = move;
}

static bool has_other_name(const struct catalog_row *row)
{
    return row->traces != NULL && (row->traces->next != NULL || strcmp(row->traces->name, row->listing.name) != 0);
}

/* ---- lifecycle ---- */

void traces_deinit(struct node *n)
{
    for (unsigned i = 0; i < catalog_size(n); i++) {
        clear(&catalog_at(n, i)->traces);
    }
    clear(&n->traces->unclaimed);
    clear(&n->traces->directories);
}

static bool take_records(struct traces *s, const uint8_t *bytes, size_t len)
{
    struct trace **ends[] = {&s->directories, &s->unclaimed};
    struct trace_record r;

    clear(&s->directories);
    clear(&s->unclaimed);
    for (size_t at = TRACE_FILE_HEAD_SIZE; trace_record_read(bytes, len, &at, &r);) {
        struct trace **end = ends[r.id != 0];

        *end = new_trace(r.id, r.name, r.to);
        if (*end == NULL) {
            return false;
        }
        ends[r.id != 0] = &(*end)->next;
    }
    return true;
}

int traces_load(struct node *n, struct err *e)
{
    struct traces *s = n->traces;
    uint8_t *bytes = NULL;
    uint64_t index = 0;
    size_t len = 0;
    int rv;

    if (s->is_loaded || catalog_in_use(n)) {
        return DUST_OK;
    }
    rv = trace_file_load(n->db->dir, &index, &bytes, &len, e);
    if (rv != DUST_OK) {
        return rv == DUST_NOTFOUND || rv == DUST_CORRUPT ? DUST_OK : rv;
    }
    s->index = index;
    rv = take_records(s, bytes, len) ? DUST_OK : err_set(e, DUST_NOMEM, "out of memory");
    free(bytes);
    return rv;
}

void traces_loaded(struct node *n)
{
    for (unsigned i = 0; i < catalog_size(n) && !n->traces->is_loaded; i++) {
        struct catalog_row *row = catalog_at(n, i);

        set_move(n->traces, row, has_other_name(row) ? MOVE_LEAVING : MOVE_IN_PLACE);
    }
    n->traces->is_loaded = true;
}

/* ---- for the catalog ---- */

void traces_row_added(struct node *n, struct catalog_row *row)
{
    struct trace **at = &n->traces->unclaimed;

    while (*at != NULL && (*at)->id < row->listing.id) {
        at = &(*at)->next;
    }
    while (*at != NULL && (*at)->id == row->listing.id) {
        struct trace *t = *at;

        *at = t->next;
        t->next = row->traces;
        row->traces = t;
    }
    if (has_other_name(row)) {
        set_move(n->traces, row, MOVE_LEAVING);
    }
}

void traces_row_removed(struct node *n, struct catalog_row *row)
{
    set_move(n->traces, row, MOVE_IN_PLACE);
    n->traces->serial += row->traces != NULL;
    clear(&row->traces);
}

bool traces_note_row(struct node *n, struct catalog_row *row, const char *from, raft_index index)
{
    struct trace **at = find(&row->traces, from);
    bool is_replay = index <= n->traces->index && row->traces != NULL;

    return *at != NULL || is_replay || append(n->traces, at, row->listing.id, from, "");
}

bool traces_note_directory(struct node *n, const char *from, const char *to, raft_index index)
{
    struct trace **at = &n->traces->directories;

    for (; *at != NULL; at = &(*at)->next) {
        if ((*at)->next == NULL && strcmp((*at)->name, from) == 0 && strcmp((*at)->to, to) == 0) {
            return true;
        }
    }
    return index <= n->traces->index || append(n->traces, at, 0, from, to);
}

void traces_note_index(struct node *n, raft_index index)
{
    if (index > n->traces->index) {
        n->traces->index = index;
        n->traces->serial++;
    }
}

void traces_begin_move(struct node *n, struct catalog_row *row)
{
    set_move(n->traces, row, MOVE_LEAVING);
    row->n_moves++;
    if (row->replica != NULL) { /* before a reader that waits for this index goes on */
        store_set_state(row->replica->db->store, STORE_LEFT);
    }
    catalog_enqueue(n, row, QUEUE_BACKGROUND);
}

bool traces_are_saved(const struct node *n)
{
    return n->traces->saved_serial >= n->traces->added_serial;
}

/* ---- moving ---- */

bool traces_cover_name(const struct node *n, const struct catalog_row *row)
{
    for (unsigned i = 0; n->traces->n_leaving != 0 && i < catalog_size(n); i++) {
        struct catalog_row *other = catalog_at(n, i);

        if (other != row && other->move == MOVE_LEAVING && *find(&other->traces, row->listing.name) != NULL) {
            return true;
        }
    }
    return false;
}

bool traces_are_ahead(const struct node *n)
{
    return n->traces->index > catalog_position(n);
}

void traces_parked(struct node *n, struct catalog_row *row)
{
    set_move(n->traces, row, MOVE_PARKED);
}

bool traces_allow_arrival(struct node *n, struct catalog_row *row)
{
    struct trace **at = find(&row->traces, row->listing.name);

    if (*at == NULL && !append(n->traces, at, row->listing.id, row->listing.name, "")) {
        return false;
    }
    return (*at)->serial <= n->traces->saved_serial;
}

void traces_arrived(struct node *n, struct catalog_row *row)
{
    set_move(n->traces, row, MOVE_IN_PLACE);
    for (struct trace **at = &row->traces; *at != NULL;) {
        if (strcmp((*at)->name, row->listing.name) == 0) {
            at = &(*at)->next;
        } else {
            remove_at(at);
        }
    }
    n->traces->serial++;
    n->traces->pruned_index = 0;
}

const struct trace *traces_directory(const struct node *n)
{
    return n->traces->directories;
}

void traces_forget_directory(struct node *n)
{
    remove_at(&n->traces->directories);
    n->traces->added_serial = ++n->traces->serial; /* or a later start would clear away a new directory of that name */
}

void traces_prune(struct node *n)
{
    struct traces *s = n->traces;

    if (s->pruned_index == s->index || inside_snapshot_index(&n->raft) < s->index) {
        return;
    }
    for (unsigned i = 0; i < catalog_size(n); i++) {
        if (catalog_at(n, i)->move == MOVE_IN_PLACE) {
            s->serial += catalog_at(n, i)->traces != NULL;
            clear(&catalog_at(n, i)->traces);
        }
    }
    s->pruned_index = s->index;
}

/* ---- saving ---- */

static size_t encode_list(const struct trace *t, uint8_t *out, size_t len)
{
    for (; t != NULL; t = t->next) {
        len += trace_record_write(t->id, t->name, t->to, out != NULL ? out + len : NULL);
    }
    return len;
}

/* Returns the size. `out` may be NULL. */
static size_t encode(const struct node *n, uint8_t *out)
{
    const struct trace *unclaimed = n->traces->unclaimed;
    size_t len = encode_list(n->traces->directories, out, TRACE_FILE_HEAD_SIZE);

    for (unsigned i = 0; i < catalog_size(n); i++) {
        len = encode_list(catalog_at(n, i)->traces, out, len);
    }
    while (unclaimed != NULL && unclaimed->id <= catalog_position(n)) { /* those are dropped */
        unclaimed = unclaimed->next;
    }
    return encode_list(unclaimed, out, len);
}

bool traces_encode(const struct node *n, struct traces_image *out)
{
    const struct traces *s = n->traces;

    if (s->serial == s->saved_serial) {
        return false;
    }
    *out = (struct traces_image){.len = encode(n, NULL), .index = s->index, .serial = s->serial};
    out->bytes = malloc(out->len);
    return out->bytes != NULL && encode(n, out->bytes) == out->len;
}

void traces_saved(struct node *n, const struct traces_image *image)
{
    n->traces->saved_serial = image->serial;
}
