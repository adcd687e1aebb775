#include "raft/lease/lock_renewal.h"

#include <assert.h>
#include <stdlib.h>

#include "raft/core/rpc.h"
#include "vfs/format/lock_table.h"
#include "vfs/util/clock.h"

#define TOKENS_MAX ((size_t)2 * LOCKS_MAX)
#define ANSWER_LIFETIME_MS 2000u

/* What one member has answered. The times are this member's. */
struct reply {
    raft_id id;
    uint64_t renewed_ms;            /* when the renewal was sent */
    int64_t silent_from, silent_to; /* it heard no renewal in between */
};

struct token {
    uint64_t token;
    uint64_t heard_ms, used_ms;
    uint64_t progress;
    struct reply answers[MAX_MEMBERS];
};

struct lock_renewal {
    struct token tokens[TOKENS_MAX];
};

struct lock_renewal *lock_renewal_new(void)
{
    return calloc(1, sizeof(struct lock_renewal));
}

static struct token *find(const struct node *n, uint64_t token)
{
    for (size_t i = 0; i < TOKENS_MAX && n->lock_renewal->tokens[i].token != 0; i++) {
        if (n->lock_renewal->tokens[i].token == token) {
            return &n->lock_renewal->tokens[i];
        }
    }
    return NULL;
}

/* Returns the token's record. A new token takes a free record, or else the least recently used one. */
static struct token *find_or_add(struct node *n, uint64_t token, uint64_t now)
{
    struct token *t = find(n, token), *oldest = n->lock_renewal->tokens;

    assert(token != 0); /* which ends the table */
    if (t == NULL) {
        for (t = oldest; t < n->lock_renewal->tokens + TOKENS_MAX && oldest->token != 0; t++) {
            oldest = t->used_ms < oldest->used_ms ? t : oldest;
        }
        t = oldest;

        /* Nothing is known of earlier renewals, so the silence counts from now. */
        *t = (struct token){.token = token, .heard_ms = now};
    }
    t->used_ms = now;
    return t;
}

static uint64_t raise_progress(struct token *t, uint64_t progress)
{
    t->progress = progress > t->progress ? progress : t->progress;
    return t->progress;
}

uint64_t lock_renewal_progress(struct node *n, uint64_t token, uint64_t progress)
{
    return raise_progress(find_or_add(n, token, clock_boot_ms()), progress);
}

/* ---- messages ---- */

/* Sends a round on both connections, so that neither a large transaction nor the failure of one connection costs the
 * lock. */
static void send_round(struct node *n, const char *address, raft_id to, const struct lock_round *round)
{
    rpc_send_ahead(n, address, to, lock_round_encode(round));
    rpc_send(n, address, to, lock_round_encode(round));
}

/* Notes a renewal, and turns a renewal or a probe into its answer. */
static struct lock_round answer_to(struct node *n, struct lock_round round)
{
    uint64_t now = clock_boot_ms();
    struct token *t = find_or_add(n, round.token, now);

    t->heard_ms = round.is_probe ? t->heard_ms : now;
    round.is_answer = true;
    round.silence_ms = now - t->heard_ms;
    round.progress = raise_progress(t, round.progress);
    return round;
}

/* Records a member's answer: the renewal that it confirms, or the period in which it has heard none. */
static void take_answer(struct node *n, raft_id from, struct lock_round round)
{
    struct token *t = find(n, round.token);
    struct reply *a = NULL;
    uint64_t now = clock_boot_ms();

    /* Use the member's own record if it has one, and otherwise the first that belongs to no member. */
    for (unsigned i = 0; t != NULL && i < MAX_MEMBERS; i++) {
        if (t->answers[i].id == from || (a == NULL && !node_knows(n, t->answers[i].id))) {
            a = &t->answers[i];
        }
    }

    /* An answer to an earlier incarnation has times that this process cannot rely on. */
    if (a == NULL || round.sent_ms > now || round.incarnation != n->boot || round.silence_ms > INT64_MAX) {
        return;
    }
    raise_progress(t, round.progress);
    *a = a->id == from ? *a : (struct reply){.id = from};
    if (!round.is_probe) {
        a->renewed_ms = round.sent_ms > a->renewed_ms ? round.sent_ms : a->renewed_ms;
    } else if ((int64_t)round.sent_ms > a->silent_to) {
        /* The member answered at some time between the probe and now. This period is silent whenever that was. */
        a->silent_from = (int64_t)now - (int64_t)round.silence_ms;
        a->silent_to = (int64_t)round.sent_ms;
    }
}

void lock_renewal_send(struct node *n, uint64_t token, bool is_probe)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    struct lock_round round = {.token = token,
        .is_probe = is_probe,
        .sent_ms = clock_boot_ms(),
        .incarnation = n->boot,
        .progress = lock_renewal_progress(n, token, 0)};

    take_answer(n, n->self.id, answer_to(n, round));
    for (unsigned i = 0; i < conf->n; i++) {
        if (conf->servers[i].id != n->self.id) {
            send_round(n, node_address(n, &conf->servers[i]), conf->servers[i].id, &round);
        }
    }
}

void lock_renewal_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct lock_round round = lock_round_decode(note);

    if (!n->running || !node_knows(n, from->from) || round.token == 0) {
        return;
    }
    if (round.is_answer) {
        take_answer(n, from->from, round);
    } else {
        round = answer_to(n, round);
        send_round(n, from->address, from->from, &round);
    }
}

/* ---- majorities ---- */

/* Gives the answers of the voters, and returns how many there are. */
static unsigned voters_answers(
    const struct node *n, uint64_t token, const struct reply *out[MAX_MEMBERS], unsigned *majority)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    const struct token *t = find(n, token);
    unsigned count = 0, voters = 0;

    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        voters += s->role == RAFT_VOTER;
        for (unsigned i = 0; t != NULL && s->role == RAFT_VOTER && i < MAX_MEMBERS; i++) {
            if (t->answers[i].id == s->id && count < MAX_MEMBERS) {
                out[count++] = &t->answers[i];
            }
        }
    }
    *majority = voters / 2 + 1;
    return count;
}

uint64_t lock_renewal_confirmed_ms(const struct node *n, uint64_t token)
{
    const struct reply *a[MAX_MEMBERS];
    unsigned majority, count = voters_answers(n, token, a, &majority);
    uint64_t newest = 0;

    for (unsigned i = 0; i < count; i++) {
        unsigned agreeing = 0;

        for (unsigned k = 0; k < count; k++) {
            agreeing += a[k]->renewed_ms >= a[i]->renewed_ms;
        }
        newest = agreeing >= majority && a[i]->renewed_ms > newest ? a[i]->renewed_ms : newest;
    }
    return newest;
}

static unsigned count_silent(const struct reply *const *a, unsigned count, int64_t from, int64_t to)
{
    unsigned silent = 0;

    for (unsigned i = 0; i < count; i++) {
        silent += a[i]->silent_from <= from && a[i]->silent_to >= to;
    }
    return silent;
}

/* Finds the longest recent period in which a majority of the voters has heard no renewal of this token. */
uint64_t lock_renewal_silence_ms(const struct node *n, uint64_t token)
{
    const struct reply *a[MAX_MEMBERS];
    unsigned majority, count = voters_answers(n, token, a, &majority);
    int64_t longest = 0, recently = (int64_t)clock_boot_ms() - ANSWER_LIFETIME_MS;

    /* The longest period that a majority shares begins where one answer's begins, and ends where one's ends. So try all
     * pairs. */
    for (unsigned i = 0; i < count; i++) {
        for (unsigned k = 0; k < count; k++) {
            int64_t from = a[i]->silent_from, to = a[k]->silent_to;

            if (to > 0 && to >= recently && to - from > longest && count_silent(a, count, from, to) >= majority) {
                longest = to - from;
            }
        }
    }
    return (uint64_t)longest;
}
