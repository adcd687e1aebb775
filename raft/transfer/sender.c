/* The sending side of a snapshot transfer: the pages of one committed version, for a member that asks for them.
 *
 *   no session ──the first request with a new session number──▶ the head is pinned ──requests──▶ served from it
 *
 * A session ends with the same member's next session, after SESSION_MS of silence, or with the libraft instance.
 *
 * Invariant: all replies of one session come from one version, however long the transfer takes.
 *
 * Failure cases
 *   - A request arrives for a session that has ended: it starts a new one. The receiver sees another version in the
 *     reply and starts over.
 *   - The database is asleep: the request waits until it has woken up. If it was dropped, the reply is DUST_NOTFOUND.
 *   - The leader has set a dropped file aside, and forgotten in a power loss that the drop is committed: the reply is
 *     DUST_NOTFOUND too. It may be unable to commit anything until the receiver has its snapshot.
 *   - No session, reader slot or memory is free, or neither of the two members leads: the reply is DUST_AGAIN.
 *   - A page is corrupt or unreadable: the reply is DUST_IO, and a corrupt page is reported for repair here.
 *   - This member's checksums are unverified (health/repair.c): it confirms pages that are equal, but sends none. The
 *     reply to a request that needs one is DUST_IO. */
#include "raft/transfer/sender.h"

#include <stdlib.h>
#include <string.h>

#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/net/fetch.h"
#include "raft/replication/applier.h"
#include "raft/replication/catalog.h"
#include "raft/replication/log_replay.h"
#include "raft/replication/throttle.h"
#include "vfs/format/lockpage.h"

#define SESSIONS_MAX 8
#define SESSION_MS 15000u
#define BUSY_MS 500u
#define PARKED_MS 900u
#define LAST_REPLY_MS 3000u /* after its last reply, a session is kept this long in case the reply is lost */

struct session {
    raft_id to; /* 0: unused */
    struct replica *replica;
    uint64_t number;
    uint64_t used_ms;
    uint32_t slot;
    struct snap snap;
    struct head_info head;
    raft_index index;                 /* the pinned version holds the log up to here */
    uint64_t bytes_before, bytes_all; /* of the databases that are fetched before this one, and of all */
};

/* A request that waits for its database to wake up. */
struct parked {
    struct wire_head from; /* its id is 0 if this is unused */
    struct note note;      /* it owns its data */
    uint64_t since_ms;
};

struct sender {
    struct session sessions[SESSIONS_MAX];
    struct parked parked[SESSIONS_MAX];
    unsigned n_parked;
    raft_id empty[MAX_MEMBERS]; /* members that have asked for the pages of an empty database, in `empty_term` */
    unsigned n_empty;
    raft_term empty_term;
    uint64_t empty_database;
};

struct sender *sender_new(void)
{
    return calloc(1, sizeof(struct sender));
}

static void end_session(struct session *s)
{
    if (s->to != 0) {
        store_unpin(s->replica->db->store, &s->snap);
        store_slot_give(s->replica->db->store, s->slot);
        memset(s, 0, sizeof *s);
    }
}

/* Find this session or start it. NULL: too many sessions or readers. */
static struct session *get_session(struct replica *r, raft_id to, uint64_t number)
{
    struct session *s = NULL;
    struct head_info first;

    for (unsigned i = 0; i < SESSIONS_MAX; i++) {
        struct session *one = &r->node->sender->sessions[i];

        if (one->to == to) {
            if (one->number == number && one->replica == r) {
                return one;
            }

            /* A member has one session at a time, so its new one replaces the old. */
            end_session(one);
        }
        if (one->to == 0) {
            s = one;
        }
    }
    if (s == NULL || store_slot_take_own(r->db->store, &s->slot, NULL) != DUST_OK) {
        return NULL;
    }
    s->to = to;
    s->replica = r;
    s->number = number;
    store_pin(r->db->store, s->slot, &s->snap);
    store_agreed(r->db->store, &s->head);
    s->index = applier_covered(r);

    /* The throttle sees the transfers of all databases as one, in which the first database comes last. */
    s->bytes_all = catalog_bytes_below(r->node, UINT64_MAX);
    s->bytes_before = r->id != 0 ? catalog_bytes_below(r->node, r->id) : s->bytes_all;
    store_agreed(r->node->db->store, &first);
    s->bytes_all += (uint64_t)first.n_pages * r->node->db->page_size;
    metrics_add(&r->db->metrics, METRIC_TRANSFERS_SENT, 1);
    return s;
}

static int read_page(struct replica *r, struct session *s, uint32_t pgno, uint8_t *page, struct err *e)
{
    int rv = store_read(r->db->store, &s->snap, pgno, 0, r->db->page_size, page, database_read_base, r->db);
    const char *corrupt_file = damage_in(rv);

    if (corrupt_file != NULL) {
        database_found_damage(r->db, pgno, corrupt_file);
    }
    if (rv != DUST_OK) {
        return err_set(e, DUST_IO, "page %u of the leader's database %s", pgno,
            corrupt_file != NULL ? "is corrupt" : "cannot be read");
    }
    return DUST_OK;
}

static bool receiver_has(const struct fetch *request, uint32_t pgno, const uint8_t *page, uint32_t page_size)
{
    uint32_t i = pgno - request->first;
    uint8_t hash[FETCH_HASH_SIZE];

    if (i >= request->n_hashes) {
        return false;
    }
    fetch_hash(hash, page, page_size);
    return memcmp(hash, request->hashes + (size_t)i * sizeof hash, sizeof hash) == 0;
}

/* Describe the session's version in *reply, and encode into `out` the requested pages that the receiver lacks. After an
 * error, the reply covers the pages before the one that failed. */
static int collect_pages(struct replica *r, struct session *s, const struct fetch *request, uint8_t *out,
    struct fetch_reply *reply, struct err *e)
{
    uint32_t size = r->db->page_size, pgno = request->first, len = 0;
    int rv = DUST_OK;

    for (; pgno < request->first + request->n && pgno <= s->head.n_pages && len < FETCH_CHUNK_BYTES; pgno++) {
        uint8_t *page;

        page = fetch_page_put(out + len, pgno);
        rv = read_page(r, s, pgno, page, e);
        if (rv != DUST_OK) {
            break;
        }

        /* The page was read into its place in the reply. If `len` does not grow, the next one overwrites it. */
        if (is_unused_lock_page(pgno, page, size) || receiver_has(request, pgno, page, size)) {
            continue;
        }
        if (database_unverified(r->db)) {
            rv = err_set(e, DUST_IO,
                "page %u of the leader's database has not been compared with another member since its checksums were "
                "lost. Start the members that are down, or remove them with dust_remove(id)",
                pgno);
            break;
        }
        len += fetch_page_bytes(size);
    }
    *reply = (struct fetch_reply){
        .first = request->first,
        .n = pgno - request->first,
        .n_pages = s->head.n_pages,
        .page_size = size,
        .index = s->index,
        .id = s->head.id,
        .next = out,
        .left = len,
    };
    return rv;
}

static bool is_empty(const struct node *n, raft_id id)
{
    for (unsigned i = 0; n->sender->empty_term == n->raft.current_term && i < n->sender->n_empty; i++) {
        if (n->sender->empty[i] == id) {
            return true;
        }
    }
    return false;
}

/* Remembers that this member has no pages of the database. The list is for one database and one term. */
static void note_empty(const struct replica *r, raft_id id)
{
    struct node *n = r->node;
    struct sender *s = n->sender;

    if (s->empty_term != n->raft.current_term || s->empty_database != r->id || s->n_empty == MAX_MEMBERS) {
        s->empty_database = r->id;
        s->empty_term = n->raft.current_term;
        s->n_empty = 0;
    }
    if (!is_empty(n, id)) {
        s->empty[s->n_empty++] = id;
    }
}

bool sender_others_are_empty(const struct replica *r)
{
    const struct node *n = r->node;

    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        raft_id id = n->raft.configuration.servers[i].id;

        if (id != n->self.id && (n->sender->empty_database != r->id || !is_empty(n, id))) {
            return false;
        }
    }
    return true;
}

bool sender_busy(const struct node *n)
{
    for (unsigned i = 0; i < SESSIONS_MAX; i++) {
        if (n->sender->sessions[i].to != 0 && node_now(n) - n->sender->sessions[i].used_ms < BUSY_MS) {
            return true;
        }
    }
    return false;
}

/* Pages are sent only between the leader and another member. */
static bool may_ask(struct node *n, raft_id id)
{
    return node_is_leader(n) || node_leader(n, NULL) == id;
}

/* Answers a request for pages of a database that is awake. */
static void serve(struct replica *r, const struct wire_head *from, const struct note *note)
{
    struct node *n = r->node;
    struct session *s = NULL;
    struct fetch request;
    struct fetch_reply reply;
    uint8_t *out = NULL;
    struct err e;
    int rv;

    if (may_ask(n, from->from) && fetch_decode(note, &request)) {
        s = get_session(r, from->from, note->req);
    }
    if (s != NULL && s->head.n_pages != 0) {
        out = malloc(FETCH_CHUNK_BYTES + 2 * (size_t)fetch_page_bytes(r->db->page_size));
    }
    if (out == NULL) {
        rpc_send(n, from->address, from->from, fetch_refusal_encode(note));
        return;
    }

    /* A first request without hashes comes from a member whose file is empty. */
    if (request.first == 1 && request.n_hashes == 0) {
        note_empty(r, from->from);
    }
    s->used_ms = node_now(n);
    rv = collect_pages(r, s, &request, out, &reply, &e);
    rpc_send(n, from->address, from->from, fetch_reply_encode(note->req, &reply, rv, rv != DUST_OK ? e.text : NULL));
    if (rv == DUST_OK) {
        throttle_transfer(
            n, from->from, s->bytes_before + (uint64_t)(reply.first + reply.n - 1) * reply.page_size, s->bytes_all);
    }

    /* The session is over. Backdate it, so that its version stays pinned only for LAST_REPLY_MS. */
    if (reply.first + reply.n > s->head.n_pages || (rv != DUST_OK && database_unverified(r->db))) {
        s->used_ms = node_now(n) - SESSION_MS + LAST_REPLY_MS;
    }
    free(out);
}

static void refuse(struct node *n, const struct wire_head *from, const struct note *note, int code, const char *text)
{
    struct note reply = fetch_refusal_encode(note);

    reply.code = code;
    reply.text = text;
    reply.text_len = text != NULL ? (uint32_t)strlen(text) : 0;
    rpc_send(n, from->address, from->from, reply);
}

/* Has the leader a drop of this database in the part of its log that it has not applied? */
static bool is_being_dropped(struct node *n, uint64_t id)
{
    for (raft_index i = catalog_position(n) + 1; node_is_leader(n) && i <= inside_last_index(&n->raft); i++) {
        struct envelope v;

        if (log_replay_envelope(n, i, &v) && v.kind == ENVELOPE_DROP && v.database == id) {
            return true;
        }
    }
    return false;
}

/* Refuses a request for a database whose file is lost here, or cannot be opened. */
static void refuse_without_file(
    struct node *n, const struct wire_head *from, const struct note *note, const struct catalog_row *row)
{
    struct err e;

    if (is_being_dropped(n, row->listing.id)) {
        refuse(n, from, note, DUST_NOTFOUND, NULL);
        return;
    }
    err_set(&e, DUST_IO,
        "member %llu has no usable file of the database %s. Put the file back there, or remove the database with "
        "`dust drop`",
        (unsigned long long)n->self.id, row->listing.name);
    refuse(n, from, note, e.code, e.text);
}

/* Serves or refuses a request for pages. False: the database is not awake yet. */
static bool answer(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct catalog_row *row = catalog_find(n, note->database);
    bool is_gone = (row == NULL || row->dropped_at != 0) && note->database <= catalog_position(n);

    if (note->database == 0) {
        serve(n->replicas, from, note);
    } else if (is_gone || row == NULL || !row_has_content(row) || !may_ask(n, from->from)) {
        /* A member that is leaving removes its rows too, so their absence does not show a drop. */
        refuse(n, from, note, is_gone && !n->releases_databases ? DUST_NOTFOUND : DUST_AGAIN, NULL);
    } else {
        catalog_want(n, row);
        if (row->replica != NULL ? applier_is_lost(row->replica) : row->failure != NULL) {
            refuse_without_file(n, from, note, row);
        } else if (row->replica != NULL && applier_replay_from(row->replica) == 0) {
            serve(row->replica, from, note);
        } else {
            return false;
        }
    }
    return true;
}

static void unpark(struct sender *s, struct parked *p)
{
    if (p->from.from != 0) {
        free((void *)p->note.data);
        p->from.from = 0;
        s->n_parked--;
    }
}

/* Keeps a copy of the request until its database is awake, in the place of the same member's earlier one. Without room
 * the request is dropped, and its sender repeats it. */
static void park(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct sender *s = n->sender;
    struct parked *place = NULL;
    uint8_t *data;

    for (struct parked *p = s->parked; p < s->parked + SESSIONS_MAX; p++) {
        if (p->from.from == from->from) {
            unpark(s, p);
        }
        place = p->from.from == 0 ? p : place;
    }
    data = place != NULL ? malloc(note->data_len + 1) : NULL;
    if (data != NULL) {
        *place = (struct parked){.from = *from, .note = *note, .since_ms = node_now(n)};
        place->note.data = note->data_len != 0 ? memcpy(data, note->data, note->data_len) : data;
        s->n_parked++;
    }
}

void sender_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    if (!answer(n, from, note)) {
        park(n, from, note);
    }
}

void sender_poll(struct node *n)
{
    struct sender *s = n->sender;

    for (struct parked *p = s->parked; s->n_parked != 0 && p < s->parked + SESSIONS_MAX; p++) {
        if (p->from.from != 0 && (node_now(n) - p->since_ms > PARKED_MS || answer(n, &p->from, &p->note))) {
            unpark(s, p);
        }
    }
}

bool sender_uses(const struct replica *r)
{
    for (unsigned i = 0; i < SESSIONS_MAX; i++) {
        if (r->node->sender->sessions[i].replica == r) {
            return true;
        }
    }
    return false;
}

void sender_forget(const struct replica *r)
{
    for (unsigned i = 0; i < SESSIONS_MAX; i++) {
        if (r->node->sender->sessions[i].replica == r) {
            end_session(&r->node->sender->sessions[i]);
        }
    }
}

void sender_tick(struct node *n)
{
    for (unsigned i = 0; i < SESSIONS_MAX; i++) {
        struct session *s = &n->sender->sessions[i];

        if (s->to != 0 && node_now(n) - s->used_ms > SESSION_MS) {
            end_session(s);
        }
    }
}

void sender_stop(struct node *n)
{
    for (unsigned i = 0; i < SESSIONS_MAX; i++) {
        end_session(&n->sender->sessions[i]);
        unpark(n->sender, &n->sender->parked[i]);
    }
}
