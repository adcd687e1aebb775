/* The write turn between members, as the leader grants it: see grant.c. */
#include <string.h>

#include "raft/node/node_impl.h"
#include "vfs/util/clock.h"

#define STAGED_PATIENCE 10u /* election timeouts */
#define BEHIND_FACTOR 4u    /* likewise */
#define IDLE_MS 10u         /* without a transaction from the holder */

static uint64_t echo_of(const struct node *n, raft_id id)
{
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        if (n->grant.wish[i].id == id) {
            return n->grant.wish[i].echo_ms;
        }
    }
    return 0;
}

/* How long ago, at most, a majority of the voters was in this leader's term: by its own clock, which they echo. When their
 * messages arrived tells nothing: they may have waited in a socket. */
uint64_t allot_majority_age_ms(const struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    uint64_t now = clock_boot_ms(), when[MAX_MEMBERS]; /* latest first; 0: not known */
    unsigned voters = 0;

    for (unsigned i = 0; i < conf->n && voters < MAX_MEMBERS; i++) {
        if (conf->servers[i].role == RAFT_VOTER) {
            uint64_t echo = conf->servers[i].id == n->self.id ? now : echo_of(n, conf->servers[i].id);
            unsigned at = voters++;

            for (; at > 0 && when[at - 1] < echo; at--) {
                when[at] = when[at - 1];
            }
            when[at] = echo;
        }
    }
    return voters != 0 && when[voters / 2] <= now ? now - when[voters / 2] : now;
}

static struct wish *wish_of(struct node *n, raft_id id)
{
    struct wish *unused = NULL;

    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        struct wish *w = &n->grant.wish[i];

        if (w->id == id) {
            return w;
        }
        if (unused == NULL && !node_knows(n, w->id)) {
            unused = w;
        }
    }
    if (unused != NULL) {
        *unused = (struct wish){.id = id};
    }
    return unused;
}

static void send_state(struct node *n, raft_id id, const char *address, const uint8_t *roster, size_t roster_len)
{
    struct grant *g = &n->grant;
    const struct wish *w = wish_of(n, id);
    struct note s = {.kind = NOTE_TURN_STATE, .term = n->raft.current_term};
    struct head_info agreed;

    s.num[0] = g->holder;
    s.num[1] = g->last_number;
    s.num[2] = (n->submit.ready ? TURN_READY : 0) | (g->recalling ? TURN_RECALLED : 0);
    s.num[3] = n->raft.commit_index;
    s.num[4] = w != NULL ? w->clock_ms : 0;
    s.id[0] = n->submit.tail;
    store_agreed(n->db->store, &agreed);
    s.num[5] = agreed.index;
    s.num[6] = clock_boot_ms();
    s.num[7] = allot_majority_age_ms(n);
    s.id[1] = agreed.id;
    s.data = roster;
    s.data_len = (uint32_t)roster_len;
    if (id == n->self.id) {
        grant_state_received(n, &s);
    } else {
        send_note(n, address, id, &s);
    }
}

static void send_state_to(struct node *n, raft_id id)
{
    const struct raft_server *s = inside_server(&n->raft, id);

    if (s != NULL) {
        send_state(n, id, s->address, NULL, 0);
    }
}

static size_t write_roster(struct node *n, uint8_t *out)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    struct roster_line line[ROSTER_MAX];
    unsigned count = 0;

    for (unsigned i = 0; i < conf->n && count < ROSTER_MAX; i++) {
        bool self = conf->servers[i].id == n->self.id;

        line[count++] = (struct roster_line){
            .id = conf->servers[i].id,
            .match_index = self ? n->raft.last_stored : inside_match(&n->raft, i),
            .heard_ms = self ? 0 : node_last_heard_ms(n, conf->servers[i].address),
            .boot = self ? n->boot : starts_known(&n->starts, conf->servers[i].id),
            .demoted = change_was_demoted(n, conf->servers[i].id),
            .had = starts_had_before(&n->starts, conf->servers[i].id),
        };
    }
    roster_encode(line, count, out);
    return (size_t)count * ROSTER_LINE_SIZE;
}

static void send_state_to_all(struct node *n)
{
    uint8_t roster[ROSTER_MAX * ROSTER_LINE_SIZE];
    size_t len = write_roster(n, roster);

    n->grant.sent_ms = node_now(n);
    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        const struct raft_server *s = &n->raft.configuration.servers[i];

        if (s->role != RAFT_SPARE) {
            send_state(n, s->id, s->address, roster, len);
        }
    }
}

static void grant_to(struct node *n, raft_id id)
{
    struct grant *g = &n->grant;
    struct wish *w = wish_of(n, id);

    g->holder = id;
    g->last_number++;
    g->granted_ms = node_now(n);
    g->recalling = g->taken = g->released = false;
    if (w != NULL) {
        w->held = 0;
        w->wants = false; /* it has to ask again, behind those who wait now */
        w->active = 0;
        w->heard_ms = g->granted_ms;
    }
    send_state_to(n, id);
}

/* Whoever has not said yet what it has in flight may not have been asked: the first message to it may be lost. */
static void ask_again(struct node *n)
{
    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        const struct raft_server *s = &n->raft.configuration.servers[i];
        const struct wish *w = wish_of(n, s->id);

        if (s->id != n->self.id && s->role != RAFT_SPARE && w != NULL && !w->reported) {
            send_state(n, s->id, s->address, NULL, 0);
        }
    }
}

/* Has every member that can be reached said what it has in flight? */
static bool gathered(struct node *n)
{
    uint64_t now = node_now(n), since = n->grant.gather_until_ms - GATHER_MS;

    if (now >= n->grant.gather_until_ms) {
        return true;
    }
    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        const struct raft_server *s = &n->raft.configuration.servers[i];
        struct wish *w = wish_of(n, s->id);

        if (s->id == n->self.id || s->role == RAFT_SPARE || (w != NULL && w->reported)) {
            continue;
        }
        if (now - since < 150 || n->raft.leader_state.progress[i].recent_recv) {
            return false;
        }
    }
    return true;
}

/* Only a member that can still be heard is worth a grant. */
static bool alive(const struct node *n, const struct wish *w)
{
    return w->id != 0 && (w->id == n->self.id || node_now(n) - w->heard_ms <= n->raft.election_timeout);
}

/* Does a come before b? */
static bool is_before(const struct wish *a, const struct wish *b, uint64_t now)
{
    bool a_behind = now < a->behind_ms, b_behind = now < b->behind_ms;

    return a_behind != b_behind ? b_behind : a->since < b->since;
}

/* Of those that have something in flight, who had the turn last. NULL: nobody has. */
static const struct wish *last_active(const struct node *n)
{
    const struct wish *last = NULL;

    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        const struct wish *w = &n->grant.wish[i];

        if (alive(n, w) && w->active != 0 && (last == NULL || w->last_held > last->last_held)) {
            last = w;
        }
    }
    return last;
}

/* For a new leader whoever has something in flight; else whoever asked first; else ourselves. */
static raft_id next_holder(struct node *n)
{
    const struct wish *first = n->grant.gather_until_ms != 0 ? last_active(n) : NULL;

    if (first != NULL) {
        return first->id;
    }
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        const struct wish *w = &n->grant.wish[i];

        if (alive(n, w) && w->wants && (first == NULL || is_before(w, first, node_now(n)))) {
            first = w;
        }
    }
    return first != NULL ? first->id : n->self.id;
}

static bool somebody_else_wants(struct node *n)
{
    const struct wish *holder = wish_of(n, n->grant.holder);
    bool idle = holder == NULL || !holder->wants;

    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        const struct wish *w = &n->grant.wish[i];

        if (alive(n, w) && w->id != n->grant.holder && w->wants && (idle || node_now(n) >= w->behind_ms)) {
            return true;
        }
    }
    return false;
}

/* To hand the turn over empties the pipeline, for two commits' time. A few writers are better served by a short wait, crowds by
 * fewer changes; but nobody by a holder that has nothing to write. */
static uint64_t slice_ms(const struct node *n)
{
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        const struct wish *w = &n->grant.wish[i];

        if (alive(n, w) && w->id != n->grant.holder && w->wants && !w->crowded) {
            return SLICE_MS;
        }
    }
    return node_now(n) - n->submit.taken_ms < IDLE_MS ? SLICE_CROWDED_MS : SLICE_MS;
}

/* Has the holder had the turn for long enough? That counts from when it holds it. Before, it waits for what the one
 * before it has written last, which may take longer than a slice; that is agreed on here first. */
static bool slice_is_over(struct node *n)
{
    struct grant *g = &n->grant;
    struct head_info agreed;

    if (!g->taken) {
        store_agreed(n->db->store, &agreed);
        if (!vid_equal(&agreed.id, &n->submit.tail)) {
            g->granted_ms = node_now(n);
        }
    }
    return node_now(n) - g->granted_ms >= (g->taken ? slice_ms(n) : n->raft.election_timeout);
}

static bool holder_is_gone(struct node *n)
{
    const struct wish *w = wish_of(n, n->grant.holder);

    return w == NULL || !alive(n, w);
}

/* The holder has given the turn back, and what it has staged is not proposed yet: when did something of it last come? */
static uint64_t last_moved(const struct node *n)
{
    return n->submit.taken_ms > n->grant.recalled_ms ? n->submit.taken_ms : n->grant.recalled_ms;
}

/* How long to wait for more of it. Not to say that it is coming is to say that it is lost; and who has not taken the
 * turn has something in flight that nobody waits for: it has been proposed, but cannot take effect there, perhaps for
 * long. */
static uint64_t patience(struct node *n)
{
    const struct wish *w = wish_of(n, n->grant.holder);

    return n->raft.election_timeout *
           (w != NULL && alive(n, w) && w->active != 0 && n->grant.taken ? STAGED_PATIENCE : 1);
}

void allot_decide(struct node *n)
{
    struct grant *g = &n->grant;
    uint64_t now = node_now(n);

    if (!node_is_leader(n) || !n->submit.ready) {
        return;
    }
    if (g->gather_until_ms != 0 && !gathered(n)) {
        return;
    }
    if (g->holder != 0) {
        if (g->released && (vid_equal(&g->release_tail, &n->submit.tail) || now - last_moved(n) > patience(n))) {
            g->holder = 0;
        } else if (holder_is_gone(n)) {
            g->holder = 0;
        }
    }
    if (g->holder == 0) {
        raft_id next = next_holder(n);

        g->gather_until_ms = 0;
        grant_to(n, next);
    } else if (!g->recalling && slice_is_over(n) && somebody_else_wants(n)) {
        g->recalling = true;
        g->recalled_ms = now;
        send_state_to(n, g->holder);
        if (next_holder(n) != n->self.id) { /* it needs the entries now that it was to hear of later (send.c) */
            send_state_to(n, next_holder(n));
        }
    }
}

void allot_wish_received(struct node *n, raft_id from, const struct note *note)
{
    struct grant *g = &n->grant;
    struct wish *w = wish_of(n, from);

    if (w == NULL) {
        return;
    }
    w->reported = true;
    w->heard_ms = node_now(n);
    w->clock_ms = note->num[4];
    w->echo_ms = note->num[5];
    w->active = (unsigned)note->num[2];
    w->held = note->num[1];
    w->last_held = note->num[6];
    if (from == g->holder && w->held == g->last_number && !g->taken) {
        g->taken = true;
        g->granted_ms = node_now(n);
    }
    if (note->num[0] != 0 && !w->wants) {
        w->since = ++g->order;
    }
    w->wants = note->num[0] != 0;
    w->crowded = note->num[0] + note->num[2] >= GROUP_FULL_MIN;
    if (note->num[3] != 0 && note->num[3] == g->last_number && from == g->holder) {
        if (!g->released) { /* (who could not even take it says so with each TURN_STATE: nothing moves for that) */
            g->recalled_ms = node_now(n);
        }
        g->released = true;
        g->release_tail = note->id[0];
        if (!g->taken) {
            w->behind_ms = node_now(n) + BEHIND_FACTOR * n->raft.election_timeout;
        }
        if (!g->taken && w->active == 0) {
            g->holder = 0; /* nothing was written in it, and nothing of before is on its way */
        }
    }
}

void allot_wish(struct node *n, raft_id from, const struct note *note)
{
    if (node_is_leader(n) && note->term == n->raft.current_term) {
        allot_wish_received(n, from, note);
        allot_decide(n);
    }
}

void allot_ready(struct node *n)
{
    struct grant *g = &n->grant;

    g->holder = 0;
    g->recalling = g->released = false;
    g->gather_until_ms = node_now(n) + GATHER_MS;
    memset(g->wish, 0, sizeof g->wish);
    if (g->last_number < ((uint64_t)n->raft.current_term << 32)) {
        g->last_number = (uint64_t)n->raft.current_term << 32; /* never a number of an earlier term's */
    }
    send_state_to_all(n);
    grant_say(n, 0);
    allot_decide(n);
}

raft_id allot_awaited(struct node *n)
{
    struct grant *g = &n->grant;
    struct wish *w;

    if (g->holder == 0 || g->holder == n->self.id) {
        return 0;
    }
    w = wish_of(n, g->holder);
    return w != NULL && w->held != g->last_number ? g->holder : 0;
}

/* While this loop stood still it could hear nobody: that is no sign of anybody's absence. */
static void forgive_silence(struct node *n)
{
    struct grant *g = &n->grant;
    uint64_t now = node_now(n), late = g->ticked_ms != 0 ? now - g->ticked_ms : 0;

    g->ticked_ms = now;
    for (unsigned i = 0; late > 4 * TICK_MS && i < MAX_MEMBERS; i++) {
        g->wish[i].heard_ms = g->wish[i].heard_ms + late < now ? g->wish[i].heard_ms + late : now;
    }
}

void allot_tick(struct node *n)
{
    struct grant *g = &n->grant;

    forgive_silence(n);
    if (node_is_leader(n)) {
        if (n->submit.ready) {
            grant_say(n, 0); /* keep our own wish up to date */
        }
        if (node_now(n) - g->sent_ms >= BEACON_MS) {
            send_state_to_all(n);
        } else if (n->submit.ready && g->gather_until_ms != 0) {
            ask_again(n);
        }
        allot_decide(n);
    }
}
