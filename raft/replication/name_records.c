/* A rename changes a name in the catalog at once, and the files follow (databases/database_cache.c). They follow the catalog
 * wherever it stands, and after a power loss it may stand before a rename that they have followed already. So a member
 * keeps name records on its disk: for a renamed database, every name that its files may have. The label in the data directory
 * tells whether they do.
 *
 *   in place ──its name changes, or it has a name record of another name at the start──▶ leaving
 *   leaving ──it is closed, and its files are moved from any name record to the stand-in's path──▶ parked
 *   parked ──its name is a name record on disk and no other row's, and the files get it if it is free──▶ in place
 *   parked ──its name changes──▶ leaving
 *
 * The stand-in's path depends only on the id, so a leaving database waits for no other, and swaps need no order.
 *
 * Invariants
 *   - The files of a database are parked, or at a name record on disk, or at a name that a replay of the log gives it.
 *   - So a Raft snapshot is taken or installed only when the name records are on disk, and the name record of the present name
 *     stays until a snapshot has that name.
 *   - Only a database that is in place is opened or set aside, and none while a leaving one has a name record of its name.
 *
 * Failure cases
 *   - The process ends during a move: the name record of the former name is still there, so the move is repeated.
 *   - The log is applied again: the only name record is the last name, and nothing moves.
 *   - A power loss takes the rename out of the log, and no leader brings it back at once: the files move back, and forth
 *     again when it comes.
 *   - The member was away: the Raft snapshot has the new name, and the catalog still has the former one.
 *   - Another file has the new name: the files stay parked, as a stand-in (databases/placement.h).
 *   - The name records cannot be saved: the database stays parked and the log grows, until they can.
 *   - Their file is corrupt: the log gives all names since the last snapshot again. */
#include "raft/replication/name_records.h"

#include <stdlib.h>
#include <string.h>

#include "raft/core/state.h"
#include "raft/storage/names_file.h"

struct name_records {
    struct name_record *unclaimed;   /* of databases that the catalog does not have yet, by ascending id */
    struct name_record *directories; /* the oldest first */
    unsigned n_leaving;              /* rows */
    raft_index index;                /* of the newest change of a name that was noted, also before this start */
    raft_index pruned_index;         /* `index` when nothing was left to prune */

    uint64_t serial;       /* counts the changes */
    uint64_t added_serial; /* its value when a name record was last added */
    uint64_t saved_serial; /* its value when the name records were last saved */
    bool is_loaded;
};

struct name_records *name_records_new(void)
{
    return calloc(1, sizeof(struct name_records));
}

/* ---- lists ---- */

/* Returns the place of the name record with this name, or the end of the list. */
static struct name_record **find(struct name_record **at, const char *name)
{
    while (*at != NULL && strcmp((*at)->name, name) != 0) {
        at = &(*at)->next;
    }
    return at;
}

static struct name_record *new_record(uint64_t id, const char *name, const char *to)
{
    size_t name_size = strlen(name) + 1, to_size = strlen(to) + 1;
    struct name_record *t = calloc(1, sizeof *t + name_size + to_size);

    if (t != NULL) {
        t->id = id;
        memcpy(t->name, name, name_size);
        t->to = memcpy(t->name + name_size, to, to_size);
    }
    return t;
}

static bool append(struct name_records *s, struct name_record **end, uint64_t id, const char *name, const char *to)
{
    *end = new_record(id, name, to);
    if (*end != NULL) {
        (*end)->serial = s->added_serial = ++s->serial;
    }
    return *end != NULL;
}

static void remove_at(struct name_record **at)
{
    struct name_record *t = *at;

    *at = t->next;
    free(t);
}

static void clear(struct name_record **list)
{
    while (*list != NULL) {
        remove_at(list);
    }
}

static void set_move(struct name_records *s, struct catalog_row *row, enum row_move move)
{
    s->n_leaving += (unsigned)(move == MOVE_LEAVING) - (unsigned)(row->move == MOVE_LEAVING);
    row->move = move;
}

static bool has_other_name(const struct catalog_row *row)
{
    return row->name_records != NULL &&
           (row->name_records->next != NULL || strcmp(row->name_records->name, row->listing.name) != 0);
}

/* ---- lifecycle ---- */

void name_records_deinit(struct node *n)
{
    for (unsigned i = 0; i < catalog_size(n); i++) {
        clear(&catalog_at(n, i)->name_records);
    }
    clear(&n->name_records->unclaimed);
    clear(&n->name_records->directories);
}

/* Replaces the lists with the records in the file's bytes, in their order. False: out of memory. */
static bool take_records(struct name_records *s, const uint8_t *bytes, size_t len)
{
    struct name_record **ends[] = {&s->directories, &s->unclaimed};
    struct stored_name r;

    clear(&s->directories);
    clear(&s->unclaimed);
    for (size_t at = NAMES_FILE_HEAD_SIZE; stored_name_read(bytes, len, &at, &r);) {
        /* A directory has the id 0. A database's records stay unclaimed until the catalog gets its row. */
        struct name_record **end = ends[r.id != 0];

        *end = new_record(r.id, r.name, r.to);
        if (*end == NULL) {
            return false;
        }
        ends[r.id != 0] = &(*end)->next;
    }
    return true;
}

/* Reads the name records from their file, once, before the catalog is built. */
int name_records_load(struct node *n, struct err *e)
{
    struct name_records *s = n->name_records;
    uint8_t *bytes = NULL;
    uint64_t index = 0;
    size_t len = 0;
    int rv;

    if (s->is_loaded || catalog_in_use(n)) {
        return DUST_OK;
    }
    rv = names_file_load(n->db->dir, &index, &bytes, &len, e);
    if (rv != DUST_OK) {
        /* Without a usable file, the log gives all names since the last snapshot again. */
        return rv == DUST_NOTFOUND || rv == DUST_CORRUPT ? DUST_OK : rv;
    }
    s->index = index;
    rv = take_records(s, bytes, len) ? DUST_OK : err_set(e, DUST_NOMEM, "out of memory");
    free(bytes);
    return rv;
}

void name_records_loaded(struct node *n)
{
    for (unsigned i = 0; i < catalog_size(n) && !n->name_records->is_loaded; i++) {
        struct catalog_row *row = catalog_at(n, i);

        set_move(n->name_records, row, has_other_name(row) ? MOVE_LEAVING : MOVE_IN_PLACE);
    }
    n->name_records->is_loaded = true;
}

/* ---- for the catalog ---- */

/* Gives a new row of the catalog its stored name records, and marks it as leaving if its files may have another
 * name. */
void name_records_row_added(struct node *n, struct catalog_row *row)
{
    struct name_record **at = &n->name_records->unclaimed;

    while (*at != NULL && (*at)->id < row->listing.id) {
        at = &(*at)->next;
    }

    /* The row claims the records that were loaded for its id. */
    while (*at != NULL && (*at)->id == row->listing.id) {
        struct name_record *t = *at;

        *at = t->next;
        t->next = row->name_records;
        row->name_records = t;
    }
    if (has_other_name(row)) {
        set_move(n->name_records, row, MOVE_LEAVING);
    }
}

void name_records_row_removed(struct node *n, struct catalog_row *row)
{
    set_move(n->name_records, row, MOVE_IN_PLACE);
    n->name_records->serial += row->name_records != NULL;
    clear(&row->name_records);
}

bool name_records_note_row(struct node *n, struct catalog_row *row, const char *from, raft_index index)
{
    struct name_record **at = find(&row->name_records, from);
    bool is_replay = index <= n->name_records->index && row->name_records != NULL;

    return *at != NULL || is_replay || append(n->name_records, at, row->listing.id, from, "");
}

bool name_records_note_directory(struct node *n, const char *from, const char *to, raft_index index)
{
    struct name_record **at = &n->name_records->directories;

    for (; *at != NULL; at = &(*at)->next) {
        if ((*at)->next == NULL && strcmp((*at)->name, from) == 0 && strcmp((*at)->to, to) == 0) {
            return true;
        }
    }
    return index <= n->name_records->index || append(n->name_records, at, 0, from, to);
}

void name_records_note_index(struct node *n, raft_index index)
{
    if (index > n->name_records->index) {
        n->name_records->index = index;
        n->name_records->serial++;
    }
}

void name_records_begin_move(struct node *n, struct catalog_row *row)
{
    set_move(n->name_records, row, MOVE_LEAVING);
    row->n_moves++;
    if (row->replica != NULL) { /* before a reader that waits for this index goes on */
        store_set_state(row->replica->db->store, STORE_LEFT);
    }
    catalog_enqueue(n, row, QUEUE_BACKGROUND);
}

bool name_records_are_saved(const struct node *n)
{
    return n->name_records->saved_serial >= n->name_records->added_serial;
}

/* ---- moving ---- */

bool name_records_cover_name(const struct node *n, const struct catalog_row *row)
{
    for (unsigned i = 0; n->name_records->n_leaving != 0 && i < catalog_size(n); i++) {
        struct catalog_row *other = catalog_at(n, i);

        if (other != row && other->move == MOVE_LEAVING && *find(&other->name_records, row->listing.name) != NULL) {
            return true;
        }
    }
    return false;
}

bool name_records_are_ahead(const struct node *n)
{
    return n->name_records->index > catalog_position(n);
}

void name_records_parked(struct node *n, struct catalog_row *row)
{
    set_move(n->name_records, row, MOVE_PARKED);
}

bool name_records_allow_arrival(struct node *n, struct catalog_row *row)
{
    struct name_record **at = find(&row->name_records, row->listing.name);

    if (*at == NULL && !append(n->name_records, at, row->listing.id, row->listing.name, "")) {
        return false;
    }
    return (*at)->serial <= n->name_records->saved_serial;
}

void name_records_arrived(struct node *n, struct catalog_row *row)
{
    set_move(n->name_records, row, MOVE_IN_PLACE);
    for (struct name_record **at = &row->name_records; *at != NULL;) {
        if (strcmp((*at)->name, row->listing.name) == 0) {
            at = &(*at)->next;
        } else {
            remove_at(at);
        }
    }
    n->name_records->serial++;
    n->name_records->pruned_index = 0;
}

const struct name_record *name_records_directory(const struct node *n)
{
    return n->name_records->directories;
}

void name_records_forget_directory(struct node *n)
{
    remove_at(&n->name_records->directories);
    n->name_records->added_serial =
        ++n->name_records->serial; /* or a later start would clear away a new directory of that name */
}

void name_records_prune(struct node *n)
{
    struct name_records *s = n->name_records;

    /* Until a snapshot covers the last rename, a replay of the log can bring the former names back. */
    if (s->pruned_index == s->index || inside_snapshot_index(&n->raft) < s->index) {
        return;
    }
    for (unsigned i = 0; i < catalog_size(n); i++) {
        if (catalog_at(n, i)->move == MOVE_IN_PLACE) {
            s->serial += catalog_at(n, i)->name_records != NULL;
            clear(&catalog_at(n, i)->name_records);
        }
    }
    s->pruned_index = s->index;
}

/* ---- saving ---- */

static size_t encode_list(const struct name_record *t, uint8_t *out, size_t len)
{
    for (; t != NULL; t = t->next) {
        len += stored_name_write(t->id, t->name, t->to, out != NULL ? out + len : NULL);
    }
    return len;
}

/* Writes all records after the file's header, and returns the file's size. With `out` NULL it only measures. */
static size_t encode(const struct node *n, uint8_t *out)
{
    const struct name_record *unclaimed = n->name_records->unclaimed;
    size_t len = encode_list(n->name_records->directories, out, NAMES_FILE_HEAD_SIZE);

    for (unsigned i = 0; i < catalog_size(n); i++) {
        len = encode_list(catalog_at(n, i)->name_records, out, len);
    }
    while (unclaimed != NULL && unclaimed->id <= catalog_position(n)) { /* those are dropped */
        unclaimed = unclaimed->next;
    }
    return encode_list(unclaimed, out, len);
}

bool name_records_encode(const struct node *n, struct name_records_image *out)
{
    const struct name_records *s = n->name_records;

    if (s->serial == s->saved_serial) {
        return false;
    }
    *out = (struct name_records_image){.len = encode(n, NULL), .index = s->index, .serial = s->serial};
    out->bytes = malloc(out->len);
    return out->bytes != NULL && encode(n, out->bytes) == out->len;
}

void name_records_saved(struct node *n, const struct name_records_image *image)
{
    n->name_records->saved_serial = image->serial;
}
