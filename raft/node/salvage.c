#include "raft/node/salvage.h"

#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/node/parts.h"
#include "raft/node/redo.h"
#include "raft/replication/applier.h"
#include "raft/replication/catalog.h"
#include "raft/replication/fsm.h"
#include "raft/replication/io.h"
#include "raft/replication/name_records.h"
#include "raft/storage/log.h"
#include "raft/storage/servers.h"
#include "raft/storage/snapshot.h"
#include "raft/storage/storage.h"
#include "raft/util/work.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/thread.h"

/* ---- who the others are ---- */

static void note_member(struct salvage *s, uint64_t self, uint64_t id, const char *address, int role)
{
    if (role != RAFT_VOTER) {
        return;
    }
    s->voters++;
    if (id == self) {
        s->is_voter = true;
    } else if (s->n_others < SALVAGE_OTHERS_MAX) {
        snprintf(s->others[s->n_others++], ADDRESS_TEXT_MAX, "%s", address);
    }
}

static void note_members(struct salvage *s, uint64_t self, const struct raft_configuration *c)
{
    s->voters = s->n_others = 0;
    s->is_voter = false;
    for (unsigned i = 0; i < c->n; i++) {
        note_member(s, self, c->servers[i].id, c->servers[i].address, c->servers[i].role);
    }
}

/* One that is not of a form that we know is left out: the one before counts. */
static void note_change(struct salvage *s, uint64_t self, const struct raft_buffer *buf)
{
    struct raft_configuration c;

    if (servers_decode(buf->base, buf->len, &c) == DUST_OK) {
        note_members(s, self, &c);
        raft_configuration_close(&c);
    }
}

static void note_configuration(
    struct salvage *s, uint64_t self, const struct raft_snapshot *snapshot, const struct raft_entry *entries, size_t n)
{
    if (snapshot != NULL) {
        note_members(s, self, &snapshot->configuration);
    }
    for (size_t i = 0; i < n; i++) {
        if (entries[i].type == RAFT_CHANGE) {
            note_change(s, self, &entries[i].buf);
        }
    }
}

/* ---- the log ---- */

/* Counts the entries up to the first gap after index `saved`. Past that gap, an aborted transaction could look committed. */
static size_t count_until_gap(const struct raft_entry *entries, size_t count, raft_index start, raft_index saved)
{
    size_t i = 0;

    while (i < count && (start + i <= saved || !log_is_gap(&entries[i]))) {
        i++;
    }
    return i;
}

/* A plain copy that gets the transactions of one database (redo.h). */
struct copy {
    int fd;
    const struct listing *database;
};

/* `copy` may be NULL. */
static int replay(struct node *n, const struct copy *copy, struct salvage *out, struct err *e)
{
    struct raft_io *io = io_raft_io(n);
    struct raft_snapshot *snapshot = NULL;
    struct raft_entry *entries = NULL;
    raft_index start = 1;
    raft_term term;
    raft_id voted_for;
    size_t count = 0, usable;
    int rv;

    rv = io->load(io, &term, &voted_for, &snapshot, &start, &entries, &count);
    out->unreadable = rv != 0 && rv != RAFT_NOMEM;
    if (rv != 0) {
        *e = *io_load_error(n);
        return e->code;
    }
    out->has_gap = count_until_gap(entries, count, start, 0) != count;
    usable = n->opt.salvage == SALVAGE_REPLAYS ? count_until_gap(entries, count, start, applier_skip_until(n->replicas))
                                               : count;
    out->last_index = usable != 0 ? start + usable - 1 : snapshot != NULL ? snapshot->index : 0;
    out->last_term = usable != 0 ? entries[usable - 1].term : snapshot != NULL ? snapshot->term : 0;
    note_configuration(out, n->self.id, snapshot, entries, count);
    out->n_added = catalog_count(n);
    out->n_file_stores = 0;
    for (unsigned i = 0; i < catalog_size(n); i++) {
        out->n_file_stores += catalog_at(n, i)->dropped_at == 0 && is_file_store(catalog_at(n, i)->listing.name);
    }
    if (n->opt.salvage == SALVAGE_REPLAYS) {
        rv = fsm_replay(n, start, entries, usable, &out->entries, e);
        store_agreed(n->replicas->db->store, &out->head);
    } else if (copy != NULL) {
        rv = redo_onto_copy(copy->fd, copy->database, entries, count, e);
    }
    log_content_free(&(struct log_content){.entries = entries, .n = count});
    snapshot_free(snapshot);
    return rv;
}

static void closed(struct raft *r)
{
    (void)r;
}

static struct node *new_node(struct database *db)
{
    return sodium_init() >= 0 ? parts_create(db) : NULL;
}

static int run_loop(struct node *n, const struct member *self, bool forgiving, const struct copy *copy, struct salvage *out, struct err *e)
{
    int rv = work_loop_init(&n->loop, e);

    if (rv != DUST_OK) {
        return rv;
    }
    n->self = *self;
    n->boot = STARTS_BOOT(self->starts, 0);
    n->opt.mode = NODE_RESUME;
    rv = io_init(n, e);
    if (rv == DUST_OK) {
        if (forgiving) {
            storage_forgive(n->storage);
        }
        rv = raft_init(&n->raft, io_raft_io(n), fsm_init(n), self->id, self->address);
        if (rv != 0) {
            out->unreadable = rv != RAFT_NOMEM && rv != RAFT_INVALID; /* nobody has looked at what is in it */
            rv = err_set(e, rv == RAFT_NOMEM ? DUST_NOMEM : DUST_IO, "the log in %s/raft cannot be opened: %s",
                n->db->dir, raft_errmsg(&n->raft));
        } else {
            rv = replay(n, copy, out, e);
            raft_close(&n->raft, closed);
            uv_run(&n->loop, UV_RUN_DEFAULT);
        }
        io_close_done(n);
    }
    uv_run(&n->loop, UV_RUN_DEFAULT);
    work_loop_close(&n->loop);
    return rv;
}

struct reading {
    struct node *node;
    const struct member *self;
    bool forgiving;
    const struct copy *copy;
    struct salvage *out;
    struct err *e;
    int rv;
};

static void *loop_thread(void *arg)
{
    struct reading *r = arg;

    r->rv = run_loop(r->node, r->self, r->forgiving, r->copy, r->out, r->e);
    return NULL;
}

/* On a thread of its own: uv_run alone takes 12 KB of stack, which the application's may not have. */
static int read_log(struct node *n, const struct member *self, bool forgiving, const struct copy *copy, struct salvage *out, struct err *e)
{
    struct reading r = {.node = n, .self = self, .forgiving = forgiving, .copy = copy, .out = out, .e = e};
    pthread_t thread;

    memset(out, 0, sizeof *out);
    if (n == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    if (thread_begin(&thread, loop_thread, &r) != 0) {
        return err_set(e, DUST_NOMEM, "cannot start a thread");
    }
    pthread_join(thread, NULL);
    return r.rv;
}

int salvage_database(struct database *holder, struct database *target, const struct label *label,
    const struct member *self, bool forgiving, struct salvage *out, struct err *e)
{
    struct node *n = new_node(holder);
    struct label copy;
    int rv;

    if (n != NULL) {
        copy = label != NULL ? *label : (struct label){.id = 0};
        n->opt.salvage = SALVAGE_REPLAYS;
        n->accepted = holder != target; /* there are no page checksums to open beside the log */
        n->replicas->db = target;
        n->replicas->id = copy.id;
        n->replicas->label = label != NULL ? &copy : NULL;
    }
    rv = read_log(n, self, forgiving, NULL, out, e);
    if (n != NULL) {
        n->replicas->label = NULL;
    }
    parts_destroy(n);
    return rv;
}

int salvage_run(struct database *db, const struct member *self, bool forgiving, struct salvage *out, struct err *e)
{
    return salvage_database(db, db, NULL, self, forgiving, out, e);
}

static struct node *new_listing_node(struct database *holder)
{
    struct node *n = new_node(holder);

    if (n != NULL) {
        n->opt.salvage = SALVAGE_LISTS;
        n->accepted = true;
    }
    return n;
}

int salvage_onto_copy(struct database *holder, const struct member *self, const struct listing *database, int fd, struct salvage *out, struct err *e)
{
    struct node *n = new_listing_node(holder);
    int rv = read_log(n, self, false, &(struct copy){fd, database}, out, e);

    parts_destroy(n);
    return rv;
}

/* Returns how many there are. `out` may be NULL. */
static size_t copy_name_records(const struct node *n, struct stored_name *out)
{
    size_t count = 0;

    for (unsigned i = 0; i < catalog_size(n); i++) {
        for (const struct name_record *t = catalog_at(n, i)->name_records; t != NULL; t = t->next, count++) {
            if (out != NULL) {
                out[count].id = t->id;
                snprintf(out[count].name, sizeof out[count].name, "%s", t->name);
            }
        }
    }
    return count;
}

int salvage_list(struct database *holder, const struct member *self, bool forgiving, struct salvage *out,
    struct listing **listings, struct stored_name **name_records, struct err *e)
{
    struct node *n = new_listing_node(holder);
    unsigned count = 0;
    int rv;

    rv = read_log(n, self, forgiving, NULL, out, e);
    *listings = rv == DUST_OK ? calloc(out->n_added + 1, sizeof **listings) : NULL;
    for (unsigned i = 0; *listings != NULL && i < catalog_size(n); i++) {
        if (catalog_at(n, i)->dropped_at == 0) {
            (*listings)[count++] = catalog_at(n, i)->listing;
        }
    }
    *name_records = *listings != NULL ? calloc(copy_name_records(n, NULL) + 1, sizeof **name_records) : NULL;
    if (*name_records != NULL) {
        copy_name_records(n, *name_records);
    }
    parts_destroy(n);
    return rv == DUST_OK && *name_records == NULL ? err_set(e, DUST_NOMEM, "out of memory") : rv;
}
