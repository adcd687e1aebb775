#include "tools/dust/doctor/alert/decision.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define OUTDATED_MS 15000U /* out of touch for longer, a watcher forgets what it has seen */
#define RESTART_MS 60000U  /* for so long, the problems of a watcher that has stopped still count */
#define FIRST_RETRY_MS 10000U
#define LAST_RETRY_MS 120000U
#define CRASH_SERIES_S 600U

/* How long a watcher that is out of touch leaves the alert to each other watcher that is ahead of it. */
#define BEHIND_MEMBER_MS 1800000U
#define BEHIND_MACHINE_MS 300000U

/* ---- the ledger ---- */

static bool is_newer(const struct ledger *a, const struct ledger *b)
{
    if (a->version != b->version) {
        return a->version > b->version;
    }
    return a->time_s != b->time_s ? a->time_s > b->time_s : a->author > b->author;
}

/* A count of deliveries above the number of messages comes from a ledger that has lost, and says nothing of this one's. */
static void merge_ledger(struct ledger *own, const struct ledger *other)
{
    uint64_t delivered = other->delivered;

    if (is_newer(other, own)) {
        delivered = own->delivered;
        *own = *other;
    }
    if (delivered > own->delivered && delivered <= own->decided) {
        own->delivered = delivered;
    }
}

static struct alert_message *add_message(struct ledger *l, enum alert_kind kind, const struct survey *s)
{
    struct alert_message *m = &l->outbox[l->decided % OUTBOX_MAX];

    assert(l->decided - l->delivered < OUTBOX_MAX);
    l->decided++;
    *m = (struct alert_message){.kind = kind, .time_s = s->wall_s};
    return m;
}

/* ---- the texts ---- */

/* The doctor's advice and commands stay on the machine, because they can have the program's arguments. */
static void describe_problems(const struct watcher *w, struct alert_message *m)
{
    static const char cut[] = " ...\n";
    size_t spare = strnlen(w->remedy, ALERT_TEXT_SIZE / 4) + 2 * sizeof cut;
    char line[FINDING_TEXT_SIZE + 32];

    for (const struct seen_finding *f = w->look.list; f < w->look.list + w->look.n; f++) {
        snprintf(line, sizeof line, "%s (%s).\n", f->text, finding_level_name(f->level));
        if (finding_is_problem(f) && !message_append(m, line, spare)) {
            message_append(m, cut, 0);
            break;
        }
    }
    message_append(m, w->remedy, 0);
}

static const char *address_of(const struct known_members *members, uint64_t id)
{
    for (unsigned i = 0; i < members->n; i++) {
        if (members->list[i].id == id) {
            return members->list[i].address;
        }
    }
    return "an unknown address";
}

static void describe_failover(const struct watcher *w, const struct followed_lock *lock, struct alert_message *m)
{
    const struct failover *f = &lock->found;
    char line[ALERT_TEXT_SIZE];

    snprintf(line, sizeof line,
        "The program of the lock %s has moved from member %" PRIu64 " at %s to member %" PRIu64 " at %s, because %s.",
        lock->name, f->from, address_of(&w->notice.members, f->from), f->to, address_of(&w->notice.members, f->to),
        f->is_crash ? "it failed" : "its machine or its dust run failed");
    message_append(m, line, 0);
}

/* ---- what is due, in touch ---- */

static bool is_live(const struct other_watcher *other)
{
    return other->is_member_up && other->is_running;
}

/* Tokens begin again in a restored cluster, and clocks can be wrong, so either may show that a grant is new. */
static bool is_news(const struct ledger *l, const struct failover *f)
{
    bool is_in_series = subjects_have(&l->told, subject_of_program()) || f->since_s < l->crash_s + CRASH_SERIES_S;

    return (f->token > l->failover_token || f->since_s > l->failover_s) && !(f->is_crash && is_in_series);
}

/* Returns the lock with the oldest failover that has had no line, or NULL. It forgets the others' that need none. */
static struct followed_lock *next_failover(struct watcher *w)
{
    struct followed_lock *next = NULL;

    for (struct followed_lock *l = w->failovers.locks; l < w->failovers.locks + LOCKS_MAX; l++) {
        if (l->found.token != 0 && !is_news(&w->notice.ledger, &l->found)) {
            l->found.token = 0;
        }
        if (l->found.token != 0 && (next == NULL || l->found.token < next->found.token)) {
            next = l;
        }
    }
    return next;
}

/* Collects what any watcher has seen lately. False: one has not watched for long enough to tell. */
static bool gather_active(const struct watcher *w, const struct survey *s, struct subjects *out)
{
    bool is_known = !w->notice.is_new;

    *out = w->notice.active;
    for (unsigned i = 0; i < s->n_others; i++) {
        const struct notice *other = &s->others[i].notice;
        bool may_restart = w->heard[i].running_ms != 0 && s->now_ms - w->heard[i].running_ms < RESTART_MS;

        if (s->others[i].is_member_up && may_restart) {
            is_known = is_known && !other->is_new;
            for (unsigned k = 0; k < other->active.n; k++) {
                subjects_add(out, other->active.list[k]);
            }
        }
    }
    return is_known;
}

static struct subjects common_subjects(const struct subjects *a, const struct subjects *b)
{
    struct subjects both = {.n = 0};

    for (unsigned i = 0; i < a->n; i++) {
        if (subjects_have(b, a->list[i])) {
            subjects_add(&both, a->list[i]);
        }
    }
    return both;
}

enum task { TASK_NONE, TASK_LONE_ALERT, TASK_FAILOVER, TASK_ALERT, TASK_ALL_CLEAR, TASK_FORGET };

static enum task next_task(struct watcher *w, const struct survey *s)
{
    const struct ledger *l = &w->notice.ledger;
    struct subjects active;

    if (l->decided - l->delivered == OUTBOX_MAX) {
        return TASK_NONE;
    }
    if (w->notice.lone.exists) {
        return TASK_LONE_ALERT;
    }
    if (next_failover(w) != NULL) {
        return TASK_FAILOVER;
    }
    if (l->told.n < SUBJECTS_MAX && problems_have_untold(&w->problems, &l->told)) {
        return TASK_ALERT;
    }
    if (!l->is_open || !gather_active(w, s, &active)) {
        return TASK_NONE;
    }
    if (active.n == 0) {
        return TASK_ALL_CLEAR;
    }

    /* A subject that has gone is news if it comes back, also while another keeps the incident open. */
    return common_subjects(&l->told, &active).n < l->told.n ? TASK_FORGET : TASK_NONE;
}

/* ---- a turn ---- */

/* If the cluster has decided anything meanwhile, it has spoken of this machine's absence itself. */
static void enter_lone_alert(struct watcher *w, const struct survey *s)
{
    struct ledger *l = &w->notice.ledger;
    struct lone_alert *lone = &w->notice.lone;
    bool was_cluster_silent = l->version == lone->version;

    if (!lone->is_delivered && was_cluster_silent) {
        *add_message(l, ALERT_PROBLEM, s) = lone->message;
    }
    if (lone->is_delivered || was_cluster_silent) {
        l->is_open = true;
        subjects_add(&l->told, subject_of_machine(s->members.self));
    }

    /* The machines that come back later, and the program's start, belong to the same incident. */
    for (unsigned i = 0; was_cluster_silent && i < s->members.n; i++) {
        subjects_add(&l->told, subject_of_machine(s->members.list[i].id));
        subjects_add(&l->told, subject_of_program());
    }
    lone->exists = false;
}

static void enter_failover(struct watcher *w, const struct survey *s)
{
    struct ledger *l = &w->notice.ledger;
    struct followed_lock *lock = next_failover(w);

    describe_failover(w, lock, add_message(l, ALERT_FAILOVER, s));
    l->failover_token = lock->found.token;
    l->failover_s = lock->found.since_s;
    l->crash_s = lock->found.is_crash ? lock->found.since_s : l->crash_s;
    lock->found.token = 0;
}

static void decide(struct watcher *w, const struct survey *s, enum task task)
{
    struct ledger *l = &w->notice.ledger;
    struct subjects active;

    if (task == TASK_LONE_ALERT) {
        enter_lone_alert(w, s);
    } else if (task == TASK_FAILOVER) {
        enter_failover(w, s);
    } else if (task == TASK_ALERT) {
        describe_problems(w, add_message(l, ALERT_PROBLEM, s));
        problems_list(&w->problems, true, &l->told);
        l->is_open = true;
    } else if (task == TASK_ALL_CLEAR) {
        message_append(add_message(l, ALERT_ALL_CLEAR, s), "The problems have gone.", 0);
        l->told.n = 0;
        l->crash_s = 0;
        l->is_open = false;
    } else {
        gather_active(w, s, &active);
        l->told = common_subjects(&l->told, &active);
    }
    l->version++;
    l->time_s = s->wall_s;
    l->author = s->members.self;
}

static bool has_rival(const struct watcher *w, const struct survey *s)
{
    for (const struct other_watcher *other = s->others; other < s->others + s->n_others; other++) {
        if (is_live(other) && other->notice.has_claim && (!w->notice.has_claim || other->member < s->members.self)) {
            return true;
        }
    }
    return false;
}

static const struct alert_message *take_turn(struct watcher *w, const struct survey *s)
{
    struct ledger *l = &w->notice.ledger;
    bool may_deliver = s->now_ms >= w->retry_ms;
    enum task task = w->notice.has_claim && w->has_decided ? TASK_NONE : next_task(w, s);
    bool has_work = task != TASK_NONE || (l->delivered < l->decided && may_deliver);

    /* The others' notices take a moment to arrive. */
    if (!has_work || has_rival(w, s) || s->now_ms - w->in_touch_ms < CLAIM_MS) {
        w->notice.has_claim = false;
        return NULL;
    }
    if (!w->notice.has_claim) {
        w->notice.has_claim = true;
        w->claimed_ms = s->now_ms;
        w->has_decided = false;
    }
    if (s->now_ms - w->claimed_ms < CLAIM_MS) {
        return NULL;
    }
    if (task != TASK_NONE) {
        decide(w, s, task);
    }
    w->has_decided = true;
    return l->delivered < l->decided && may_deliver ? &l->outbox[l->delivered % OUTBOX_MAX] : NULL;
}

/* Takes in the others' notices. Returns whether one of them has a problem that explains consequences. */
static bool hear_others(struct watcher *w, const struct survey *s)
{
    bool has_cause = false;

    for (unsigned i = 0; i < s->n_others; i++) {
        const struct other_watcher *other = &s->others[i];

        merge_ledger(&w->notice.ledger, &other->notice.ledger);
        has_cause = has_cause || (is_live(other) && other->notice.has_cause);
        if (is_live(other) || w->heard[i].member != other->member) {
            w->heard[i].member = other->member;
            w->heard[i].running_ms = is_live(other) ? s->now_ms : 0;
        }
    }
    return has_cause;
}

static void note_surroundings(struct watcher *w, const struct survey *s, const struct look *look)
{
    bool has_other_cause = hear_others(w, s);

    w->in_touch_ms = w->in_touch_ms != 0 ? w->in_touch_ms : s->now_ms;
    w->out_of_touch_ms = w->unspoken_ms = 0;
    w->notice.members = s->members;
    for (unsigned i = 0; i < s->n_locks; i++) {
        failovers_note(&w->failovers, &s->locks[i], s->now_ms);
    }
    if (look != NULL) {
        problems_note(&w->problems, look, s->members.self, has_other_cause, s->now_ms);
    }
}

/* ---- out of touch ---- */

/* With a majority of the voters running, the silence of this member is its own fault, which a watcher beside one of them reports. */
static bool does_cluster_speak(const struct watcher *w, const struct survey *s)
{
    const struct known_members *members = &w->notice.members;
    unsigned voters = 0, running = 0;
    bool has_watcher = false;

    for (unsigned i = 0; i < members->n; i++) {
        bool runs = members->list[i].id != members->self && s->reach[i] == REACH_MEMBER;

        voters += members->list[i].is_voter;
        running += members->list[i].is_voter && runs;
        has_watcher = has_watcher || (runs && members->list[i].has_watcher);
    }
    return !s->is_member_up && has_watcher && running > voters / 2;
}

/* A watcher beside a running member is ahead of one without, because it is more likely to be alive. Then the lower id is. */
static uint64_t patience_ms(const struct watcher *w, const struct survey *s)
{
    const struct known_members *members = &w->notice.members;
    enum reach own = s->is_member_up ? REACH_MEMBER : REACH_MACHINE;
    uint64_t ms = LASTING_MS;

    for (unsigned i = 0; i < members->n; i++) {
        const struct known_member *m = &members->list[i];
        bool is_ahead = s->reach[i] > own || (s->reach[i] == own && m->id < members->self);

        if (m->has_watcher && m->id != members->self && is_ahead) {
            ms += s->reach[i] == REACH_MEMBER ? BEHIND_MEMBER_MS : BEHIND_MACHINE_MS;
        }
    }
    return ms;
}

static const struct alert_message *act_alone(struct watcher *w, const struct survey *s)
{
    struct ledger *l = &w->notice.ledger;
    struct lone_alert *lone = &w->notice.lone;
    uint64_t patience = patience_ms(w, s);

    if (w->unspoken_ms == 0 || does_cluster_speak(w, s)) {
        w->unspoken_ms = s->now_ms;
    }
    if (s->now_ms - w->unspoken_ms < patience) {
        w->deferred_ms = patience > LASTING_MS ? s->now_ms : w->deferred_ms;
        return NULL;
    }

    /* A member that starts again puts its watcher ahead of the others, a moment before the cluster has a leader. */
    if (w->deferred_ms != 0 && s->now_ms - w->deferred_ms < LASTING_MS) {
        return NULL;
    }
    if (!lone->exists) {
        *lone = (struct lone_alert){
            .exists = true, .version = l->version, .message = {.kind = ALERT_PROBLEM, .time_s = s->wall_s}};
        message_append(&lone->message, "This machine is out of touch with the cluster, which may be down.\n", 0);
        describe_problems(w, &lone->message);
    }
    if (s->now_ms < w->retry_ms) {
        return NULL;
    }
    if (l->delivered < l->decided) {
        return &l->outbox[l->delivered % OUTBOX_MAX];
    }
    return lone->is_delivered ? NULL : &lone->message;
}

static void note_lost_touch(struct watcher *w, const struct survey *s)
{
    w->out_of_touch_ms = w->out_of_touch_ms != 0 ? w->out_of_touch_ms : s->now_ms;
    w->in_touch_ms = 0;
    w->notice.has_claim = false;
    if (s->now_ms - w->out_of_touch_ms >= OUTDATED_MS) {
        w->problems = (struct problems){.n = 0};
    }

    /* A member that has missed a move no longer shows why it was made. */
    for (unsigned i = 0; s->now_ms - w->out_of_touch_ms >= OUTDATED_MS && i < LOCKS_MAX; i++) {
        w->failovers.locks[i].member = 0;
    }
}

/* ---- a step ---- */

const struct alert_message *watcher_step(struct watcher *w, const struct survey *s, const struct look *look)
{
    const struct problems *p = &w->problems;

    if (look != NULL) {
        w->look = *look;
    }
    if (s->is_in_touch) {
        note_surroundings(w, s, look);
    } else {
        note_lost_touch(w, s);
    }
    w->notice.is_new = p->last_look_ms - p->first_look_ms < LASTING_MS;
    w->notice.has_cause = problems_have_cause(p);
    w->notice.active.n = 0;
    problems_list(p, false, &w->notice.active);
    return s->is_in_touch ? take_turn(w, s) : act_alone(w, s);
}

void watcher_note_delivery(struct watcher *w, bool is_delivered, uint64_t now_ms)
{
    struct ledger *l = &w->notice.ledger;

    if (!is_delivered) {
        uint64_t ms = (uint64_t)FIRST_RETRY_MS << (w->n_failures < 8 ? w->n_failures : 8);

        w->retry_ms = now_ms + (ms < LAST_RETRY_MS ? ms : LAST_RETRY_MS);
        w->n_failures++;
        w->notice.has_claim = false;
        return;
    }
    w->n_failures = 0;
    if (l->delivered < l->decided) {
        l->delivered++;
    } else {
        w->notice.lone.is_delivered = true;
    }
}
