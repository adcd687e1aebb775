#include "raft/databases/viewers.h"

#include <stdlib.h>
#include <string.h>

#include "raft/core/jobs.h"
#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/membership/features.h"
#include "raft/replication/replicate.h"
#include "vfs/store/mirror.h"
#include "vfs/util/bytes.h"

#define VIEWS_MAX 256U
#define REPEAT_MS 500U
#define FORGET_MS 2000U
#define UNMARKED_MS 1000U /* a view has no mark during its own commit */
#define PROBE_MS 250U
#define STRIKES_MAX 16U
#define PROMPT_COMMITS 2U /* an answer is prompt if it takes at most as long as this many commits, */
#define PROMPT_US 5000U   /* and this much more */

/* As in struct views. */
struct list {
    uint32_t len;
    uint8_t ids[VIEWS_MAX * VIEWS_ID_SIZE];
};

struct other {
    raft_id id;
    uint64_t incarnation;
    uint64_t tell_ms;   /* when it is to get this member's list; 0: at once */
    uint64_t forget_ms; /* when its list lapses */
    uint64_t probe_ms;  /* when it may be asked again, if it is skipped */
    unsigned strikes;   /* up to STRIKES_MAX, which means far */
    bool is_late;
    struct list list;
};

struct viewers {
    _Atomic bool has_new_view;
    uint64_t seen_ticks;
    uint64_t commit_us;             /* the mean time of this member's latest commits */
    uint64_t n_commits, commits_us; /* TIMING_COMMIT when that was computed */
    struct list own;
    unsigned n_others; /* in use; some may be former members */
    struct other others[MAX_MEMBERS];
};

struct viewers *viewers_new(void)
{
    return calloc(1, sizeof(struct viewers));
}

static struct other *find(const struct node *n, raft_id id)
{
    for (struct other *o = n->viewers->others; o < n->viewers->others + n->viewers->n_others; o++) {
        if (o->id == id) {
            return o;
        }
    }
    return NULL;
}

/* As find, but makes a new record for a member that has none, or has restarted. NULL: the table is full. */
static struct other *get(struct node *n, raft_id id)
{
    struct viewers *v = n->viewers;
    struct other *o = find(n, id);
    uint64_t incarnation = starts_known(&n->starts, id);

    for (unsigned i = 0; o == NULL && i < v->n_others; i++) {
        o = node_knows(n, v->others[i].id) ? NULL : &v->others[i];
    }
    if (o == NULL && v->n_others < MAX_MEMBERS) {
        o = &v->others[v->n_others++];
    }
    if (o != NULL && (o->id != id || o->incarnation != incarnation)) {
        *o = (struct other){.id = id, .incarnation = incarnation};
    }
    return o;
}

/* ---- the other members' views ---- */

static enum viewer state_of(const struct node *n, const struct other *o, uint64_t database)
{
    uint32_t at = 0;

    if (o == NULL || node_now(n) >= o->forget_ms) {
        return VIEWER_NONE;
    }
    while (at < o->list.len && get64(o->list.ids + at) != database) {
        at += VIEWS_ID_SIZE;
    }
    if (at == o->list.len) {
        return VIEWER_NONE;
    }
    if (!o->is_late && o->strikes < STRIKES_MAX) {
        return VIEWER_AWAITED;
    }
    return node_now(n) < o->probe_ms ? VIEWER_SKIPPED : VIEWER_TO_PROBE;
}

enum viewer viewers_state(const struct node *n, raft_id id, uint64_t database)
{
    return state_of(n, find(n, id), database);
}

void viewers_publish(struct replica *r)
{
    const struct viewers *v = r->node->viewers;
    bool has_any = false;

    for (unsigned i = 0; i < v->n_others && !has_any; i++) {
        enum viewer state = state_of(r->node, &v->others[i], r->id);

        has_any = state == VIEWER_AWAITED || state == VIEWER_TO_PROBE;
    }
    mirrors_set_elsewhere(r->db->store, has_any);
}

static void publish_all(struct node *n)
{
    FOR_EACH_REPLICA (r, n) {
        viewers_publish(r);
    }
}

/* On the leader. In a burst, a follower would otherwise get its entries and the commit index a moment later. */
static void hurry_entries(struct node *n)
{
    for (const struct other *o = n->viewers->others; o < n->viewers->others + n->viewers->n_others; o++) {
        FOR_EACH_REPLICA (r, n) {
            if (r->lease_holder != 0 && r->lease_holder != o->id && state_of(n, o, r->id) != VIEWER_NONE) {
                replicate_wanted(n, o->id, inside_last_index(&n->raft) + 1);
                break;
            }
        }
    }
}

/* ---- members' response times ---- */

static uint64_t commit_us(struct node *n)
{
    struct viewers *v = n->viewers;
    struct times *t = &n->db->metrics.times[TIMING_COMMIT];
    uint64_t count = atomic_load(&t->count), sum_us = atomic_load(&t->sum_us);

    if (count > v->n_commits) {
        v->commit_us = (sum_us - v->commits_us) / (count - v->n_commits);
        v->n_commits = count;
        v->commits_us = sum_us;
    }
    return v->commit_us;
}

void viewers_asked(struct node *n, raft_id id)
{
    struct other *o = find(n, id);

    if (o != NULL) {
        o->probe_ms = node_now(n) + PROBE_MS;
    }
}

void viewers_answered(struct node *n, raft_id id, uint64_t took_us)
{
    struct other *o = find(n, id);
    bool was_skipped;

    if (o == NULL) {
        return;
    }
    was_skipped = o->is_late || o->strikes == STRIKES_MAX;
    o->is_late = false;
    if (took_us > PROMPT_COMMITS * commit_us(n) + PROMPT_US) {
        o->strikes += o->strikes < STRIKES_MAX;
    } else if (took_us != 0) {
        o->strikes = 0;
    }
    if (was_skipped) {
        publish_all(n);
    }
}

void viewers_missed(struct node *n, raft_id id)
{
    struct other *o = find(n, id);

    if (o != NULL && !o->is_late) {
        o->is_late = true;
        o->strikes = o->strikes < STRIKES_MAX / 2 ? o->strikes + STRIKES_MAX / 2 : STRIKES_MAX;
    }
}

/* ---- this member's views ---- */

void viewers_look(struct node *n)
{
    atomic_store(&n->viewers->has_new_view, true);
    jobs_wake(n);
}

/* Returns whether the list has changed. */
static bool list_own(struct node *n)
{
    struct list *own = &n->viewers->own;
    uint32_t len = 0;
    bool has_changed = false;

    FOR_EACH_REPLICA (r, n) {
        if (mirrors_exist(r->db->store)) {
            r->viewed_until_ms = node_now(n) + UNMARKED_MS;
        }
        mirrors_set_noticed(r->db->store, node_now(n) < r->viewed_until_ms);
        if (node_now(n) < r->viewed_until_ms && len < sizeof own->ids) {
            has_changed = has_changed || get64(own->ids + len) != r->id;
            put64(own->ids + len, r->id);
            len += VIEWS_ID_SIZE;
        }
    }
    has_changed = has_changed || len != own->len;
    own->len = len;
    return has_changed;
}

/* Returns whether the member is known to understand it. */
static bool send_own(struct node *n, const struct raft_server *to, bool is_answer)
{
    struct views m = {.ids = n->viewers->own.ids, .len = n->viewers->own.len, .is_answer = is_answer};

    if (!features_member_has(n, to->id, FEATURE_MEMBER_WAIT)) {
        return false;
    }
    rpc_send(n, node_address(n, to), to->id, views_encode(&m));
    return true;
}

static void tell_others(struct node *n, bool has_changed)
{
    const struct raft_configuration *conf = &n->raft.configuration;

    for (const struct raft_server *member = conf->servers; member < conf->servers + conf->n; member++) {
        struct other *o = member->id != n->self.id ? get(n, member->id) : NULL;

        if (o != NULL && (has_changed || node_now(n) >= o->tell_ms)) {
            o->tell_ms = send_own(n, member, false) ? node_now(n) + REPEAT_MS : 0;
        }
    }
}

void viewers_poll(struct node *n)
{
    struct viewers *v = n->viewers;

    if (atomic_exchange(&v->has_new_view, false) || v->seen_ticks != n->ticks) {
        bool has_changed = list_own(n);

        v->seen_ticks = n->ticks;
        if (has_changed || v->own.len != 0) {
            tell_others(n, has_changed);
        }
        publish_all(n);
    }
    if (node_is_leader(n)) {
        hurry_entries(n);
    }
}

void viewers_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    const struct raft_server *sender = n->running ? inside_server(&n->raft, from->from) : NULL;
    struct other *o = sender != NULL ? get(n, sender->id) : NULL;
    struct views m = views_decode(note);

    if (o == NULL || m.len % VIEWS_ID_SIZE != 0 || m.len > sizeof o->list.ids) {
        return;
    }
    if (m.len != 0) {
        memcpy(o->list.ids, m.ids, m.len);
    }
    o->list.len = m.len;
    o->forget_ms = node_now(n) + FORGET_MS;
    publish_all(n);
    if (!m.is_answer) {
        send_own(n, sender, true);
    }
}
