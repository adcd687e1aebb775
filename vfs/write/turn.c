#include "vfs/write/turn.h"

#include <assert.h>
#include <stddef.h>
#include <unistd.h>

#include "vfs/util/clock.h"
#include "vfs/util/err.h"
#include "vfs/util/wait_scope.h"

void turn_init(struct turn *t, uint32_t timeout_ms, void (*notify)(void *ctx), void *ctx)
{
    *t = (struct turn){.timeout_ms = timeout_ms, .notify = notify, .ctx = ctx};
    pthread_mutex_init(&t->mutex, NULL);
}

void turn_deinit(struct turn *t)
{
    assert(t->holder == NULL && t->first == NULL);
    pthread_mutex_destroy(&t->mutex);
}

void ticket_init(struct ticket *k)
{
    *k = (struct ticket){.state = TICKET_IDLE};
}

#ifndef NDEBUG
static const bool transitions[TICKET_LOST + 1][TICKET_LOST + 1] = {
    [TICKET_IDLE] = {[TICKET_WAITING] = true, [TICKET_IDLE] = true},
    [TICKET_WAITING] = {[TICKET_GRANTED] = true, [TICKET_IDLE] = true},
    [TICKET_GRANTED] = {[TICKET_LOST] = true, [TICKET_IDLE] = true},
    [TICKET_LOST] = {[TICKET_WAITING] = true, [TICKET_IDLE] = true},
};
#endif

static void set_state(struct ticket *k, enum ticket_state to)
{
    assert(transitions[k->state][to]);
    k->state = to;
}

static bool is_to_be_had(const struct turn *t)
{
    return t->open && !t->closing && t->refusing == DUST_OK;
}

/* Who is woken is in want of the mutex at once. */
static void unlock(struct turn *t)
{
    const void *call = t->call;

    assert(t->holder == NULL || t->holder->state == TICKET_GRANTED);
    assert(t->first == NULL ? t->n_waiting == 0 : t->n_waiting != 0 && t->first->state == TICKET_WAITING);
    /* Nobody waits for a lock that is free, nor in the lobby for one that is not to be had. */
    assert(is_to_be_had(t) ? t->holder != NULL || t->first == NULL : t->lobby.n == 0);
    t->call = NULL;
    pthread_mutex_unlock(&t->mutex);
    wakeup_call(call);
}

static void call_soon(struct turn *t, const void *call)
{
    if (call != NULL) {
        wakeup_call(t->call);
        t->call = call;
    }
}

static void tell(struct turn *t, struct ticket *k)
{
    call_soon(t, wakeup_tell(&k->news));
}

static void admit(struct turn *t)
{
    if (lobby_is_due(&t->lobby, t->holder == NULL)) {
        call_soon(t, lobby_next(&t->lobby));
    }
}

static void empty_lobby(struct turn *t)
{
    while (t->lobby.n != 0) {
        call_soon(t, lobby_next(&t->lobby));
    }
}

static bool is_idle(const struct turn *t)
{
    return t->holder == NULL && t->first == NULL && t->lobby.n == 0;
}

/* Only the first writer to ask after a commit has ended counts. */
static void score_arrival(struct turn *t, uint64_t now_us)
{
    uint64_t answered_us = atomic_load_explicit(&t->answered_us, memory_order_relaxed);

    if (answered_us == 0) {
        return;
    }
    atomic_store_explicit(&t->answered_us, 0, memory_order_relaxed);
    if (now_us < answered_us || now_us - answered_us < TURN_BUSY_US) {
        t->busy_score += t->busy_score < TURN_BUSY_SCORE_MAX;
    } else {
        t->busy_score = t->busy_score > 2 ? t->busy_score - 2 : 0;
    }
}

static void note_wanted(struct turn *t, uint64_t now_ms)
{
    t->held.is_wanted = true;
    t->held.wanted_since_ms = t->held.wanted_since_ms != 0 ? t->held.wanted_since_ms : now_ms;
}

static void enqueue(struct turn *t, struct ticket *k)
{
    k->next = NULL;
    k->prev = t->last;
    if (t->last != NULL) {
        t->last->next = k;
    } else {
        t->first = k;
    }
    t->last = k;
    t->n_waiting++;
    set_state(k, TICKET_WAITING);
    k->asked_us = clock_us();
    score_arrival(t, k->asked_us);
    note_wanted(t, k->asked_us / 1000);
}

static void dequeue(struct turn *t, struct ticket *k)
{
    assert(k == (k->prev != NULL ? k->prev->next : t->first) && k == (k->next != NULL ? k->next->prev : t->last));
    if (k->prev != NULL) {
        k->prev->next = k->next;
    } else {
        t->first = k->next;
    }
    if (k->next != NULL) {
        k->next->prev = k->prev;
    } else {
        t->last = k->prev;
    }
    k->next = k->prev = NULL;
    t->n_waiting--;
}

static void grant_next(struct turn *t)
{
    struct ticket *k = t->first;
    uint64_t now_us;

    if (k == NULL || t->holder != NULL || !is_to_be_had(t)) {
        return;
    }
    dequeue(t, k);
    set_state(k, TICKET_GRANTED);
    now_us = clock_us();
    k->granted_ms = now_us / 1000;
    t->holder = k;
    t->grants++;
    t->held = (struct turn_holder){.grant = t->grants, .process = k->process, .since_ms = k->granted_ms,
        .wanted_since_ms = t->first != NULL ? k->granted_ms : 0};
    if (t->waits != NULL) {
        times_add(t->waits, now_us - k->asked_us);
    }
    if (k->told != NULL) {
        k->told(k, DUST_OK);
    } else {
        tell(t, k);
    }
}

/* Nobody who waits gets it: wake them, so that they find out why; or tell them. */
static void turn_away(struct turn *t, int code)
{
    empty_lobby(t);
    for (struct ticket *k = t->first, *next; k != NULL; k = next) {
        next = k->next;
        if (k->told != NULL) {
            dequeue(t, k);
            set_state(k, TICKET_IDLE);
            k->told(k, code);
        } else {
            tell(t, k);
        }
    }
}

/* When the holder loses the turn to one who waits. */
static uint64_t lost_at_ms(const struct turn *t)
{
    uint64_t idle = t->holder->granted_ms + t->holder->lease_ms, total = t->held.wanted_since_ms + t->lock_timeout_ms;

    return t->lock_timeout_ms != 0 && t->held.wanted_since_ms != 0 && total < idle ? total : idle;
}

static bool expired(const struct turn *t)
{
    return t->holder != NULL && clock_ms() >= lost_at_ms(t);
}

static void take_away(struct turn *t)
{
    if (t->holder->lease_ms == t->timeout_ms) { /* one with a shorter lease has not begun to use it */
        t->loser = t->held;
        if (t->lost != NULL) {
            t->lost(t->ctx, lost_at_ms(t) == t->holder->granted_ms + t->holder->lease_ms);
        }
    }
    set_state(t->holder, TICKET_LOST);
    t->holder = NULL;
    grant_next(t);
}

static uint64_t grace_end_ms(const struct turn *t, uint64_t asked_ms)
{
    bool was_cut_off = t->cut_off_ms != 0 && t->cut_off_ms < asked_ms;

    if (t->open || t->holder != NULL) { /* a holder here is an ordinary conflict */
        return 0;
    }
    return (was_cut_off ? t->cut_off_ms : asked_ms) + TURN_GATE_GRACE_MS;
}

uint64_t turn_grace_end_ms(struct turn *t, uint64_t asked_ms)
{
    uint64_t end_ms;

    pthread_mutex_lock(&t->mutex);
    end_ms = grace_end_ms(t, asked_ms);
    unlock(t);
    return end_ms;
}

static int take(struct turn *t, struct ticket *k, uint32_t timeout_ms, uint32_t lease_ms, bool stay)
{
    uint64_t until = clock_ms() + timeout_ms;
    bool tell = false;
    int rv = DUST_OK;

    pthread_mutex_lock(&t->mutex);
    if (k->state == TICKET_GRANTED) {
        goto done;
    }
    k->lease_ms = lease_ms != 0 ? lease_ms : t->timeout_ms;
    if (k->state != TICKET_WAITING) {
        enqueue(t, k);
    }
    grant_next(t);
    if (timeout_ms == 0 && t->holder != k && expired(t)) { /* the loop below would give up first */
        take_away(t);
    }
    tell = k->state != TICKET_GRANTED && !t->open;
    if (tell) {
        unlock(t);
        t->notify(t->ctx);
        pthread_mutex_lock(&t->mutex);
    }
    while (k->state == TICKET_WAITING) {
        uint64_t now = clock_ms(), limit = until, wake;
        uint64_t gate_until = grace_end_ms(t, k->asked_us / 1000); /* from when it queued up, in whichever call */
        struct timespec when;
        uint32_t seen;

        if (!stay && until < gate_until) {
            limit = gate_until;
        }
        wake = limit;
        if (t->closing) {
            rv = DUST_CLOSED;
        } else if (t->refusing != DUST_OK) {
            rv = t->refusing;
        } else if (wait_is_over(limit)) {
            rv = DUST_BUSY;
        }
        if (rv == DUST_BUSY && stay) {
            break;
        }
        if (rv != DUST_OK) {
            dequeue(t, k);
            set_state(k, TICKET_IDLE);
            break;
        }
        if (t->holder != NULL) {
            uint64_t lost = lost_at_ms(t);

            if (now >= lost) {
                take_away(t);
                continue;
            }
            wake = lost < wake ? lost : wake;
        }
        when = wait_slice_end(wake);
        seen = wakeup_seen(&k->news);
        unlock(t);
        wakeup_wait(&k->news, seen, &when);
        pthread_mutex_lock(&t->mutex);
    }
    tell = rv != DUST_OK && t->first == NULL && t->holder == NULL;
done:
    unlock(t);
    if (tell && rv != DUST_OK) {
        t->notify(t->ctx);
    }
    return rv;
}

int turn_take(struct turn *t, struct ticket *k, uint32_t timeout_ms, uint32_t lease_ms)
{
    return take(t, k, timeout_ms, lease_ms, false);
}

int turn_take_place(struct turn *t, struct ticket *k, uint32_t timeout_ms, uint32_t lease_ms)
{
    return take(t, k, timeout_ms, lease_ms, true);
}

void turn_ask(struct turn *t, struct ticket *k, uint32_t lease_ms)
{
    bool tell;

    pthread_mutex_lock(&t->mutex);
    if (k->state == TICKET_GRANTED) {
        k->told(k, DUST_OK);
        tell = false;
    } else if (t->closing || t->refusing != DUST_OK) {
        k->told(k, t->closing ? DUST_CLOSED : t->refusing);
        tell = false;
    } else {
        k->lease_ms = lease_ms != 0 ? lease_ms : t->timeout_ms;
        if (k->state != TICKET_WAITING) {
            enqueue(t, k);
        }
        grant_next(t);
        if (t->holder != k && expired(t)) {
            take_away(t);
        }
        tell = k->state != TICKET_GRANTED && !t->open;
    }
    unlock(t);
    if (tell) {
        t->notify(t->ctx);
    }
}

/* Under the mutex: give up the place in the queue (if `place`) and the turn. True: the owner of the gate has to know. */
static bool give_up(struct turn *t, struct ticket *k, bool place)
{
    bool had = t->holder == k;

    assert(had == (k->state == TICKET_GRANTED));
    if (place && k->state == TICKET_WAITING) {
        dequeue(t, k);
        set_state(k, TICKET_IDLE);
        had = true;
    }
    if (t->holder == k) {
        t->holder = NULL;
        grant_next(t);
        admit(t);
    }
    if (k->state != TICKET_WAITING) {
        set_state(k, TICKET_IDLE);
    }
    if (t->watched && is_idle(t)) {
        t->watched = false;
        return true;
    }
    return had && t->holder == NULL && !t->open;
}

static void give_up_and_tell(struct turn *t, struct ticket *k, bool place)
{
    bool tell;

    pthread_mutex_lock(&t->mutex);
    tell = give_up(t, k, place);
    unlock(t);
    if (tell) {
        t->notify(t->ctx);
    }
}

void turn_drop(struct turn *t, struct ticket *k)
{
    give_up_and_tell(t, k, true);
}

void turn_pass(struct turn *t, struct ticket *k)
{
    give_up_and_tell(t, k, false);
}

uint64_t turn_grant_of(struct turn *t, const struct ticket *k)
{
    uint64_t grant;

    pthread_mutex_lock(&t->mutex);
    grant = t->holder == k ? t->grants : 0;
    unlock(t);
    return grant;
}

void turn_pass_grant(struct turn *t, uint64_t grant)
{
    bool tell = false;

    pthread_mutex_lock(&t->mutex);
    if (t->holder != NULL && t->grants == grant) {
        t->writes++; /* it was used as it was meant to be */
        tell = give_up(t, t->holder, false);
    }
    unlock(t);
    if (tell) {
        t->notify(t->ctx);
    }
}

bool turn_held(struct turn *t, struct ticket *k)
{
    bool held;

    pthread_mutex_lock(&t->mutex);
    held = t->holder == k;
    unlock(t);
    return held;
}

bool turn_keep(struct turn *t, struct ticket *k)
{
    bool held;

    pthread_mutex_lock(&t->mutex);
    held = t->holder == k;
    if (held) {
        k->lease_ms = t->timeout_ms;
        k->granted_ms = clock_ms();
        t->writes++;
    }
    unlock(t);
    return held;
}

void turn_open(struct turn *t)
{
    pthread_mutex_lock(&t->mutex);
    t->open = true;
    grant_next(t);
    for (struct ticket *k = t->first; k != NULL; k = k->next) {
        tell(t, k); /* from now on their own time-outs count */
    }
    unlock(t);
}

void turn_shut(struct turn *t)
{
    pthread_mutex_lock(&t->mutex);
    t->open = t->watched = false;
    empty_lobby(t);
    unlock(t);
}

/* Nobody has to be woken: a waiter's grace period can only become longer by this, and it looks again before it gives up. */
void turn_set_cut_off(struct turn *t, bool is_cut_off)
{
    pthread_mutex_lock(&t->mutex);
    if (!is_cut_off) {
        t->cut_off_ms = 0;
    } else if (t->cut_off_ms == 0) {
        t->cut_off_ms = clock_ms();
    }
    unlock(t);
}

bool turn_shut_if_idle(struct turn *t)
{
    bool idle;

    pthread_mutex_lock(&t->mutex);
    idle = is_idle(t);
    if (idle) {
        t->open = t->watched = false;
    }
    unlock(t);
    return idle;
}

struct turn_use turn_watch(struct turn *t, enum turn_notify notify)
{
    struct turn_use use;

    pthread_mutex_lock(&t->mutex);
    use = (struct turn_use){.waiting = t->n_waiting, .idle = is_idle(t), .busy = t->busy_score >= TURN_BUSY_SCORE,
        .grants = t->grants, .writes = t->writes};
    t->watched = !use.idle && (notify == TURN_NOTIFY_ALWAYS || (notify == TURN_NOTIFY_UNLESS_BUSY && !use.busy));
    unlock(t);
    return use;
}

/* An eager writer counts as quick even if it is woken late. */
void turn_answered(struct turn *t, bool eager, uint64_t now_us)
{
    atomic_store_explicit(&t->answered_us, eager ? UINT64_MAX : now_us, memory_order_relaxed);
}

int turn_refuses(struct turn *t)
{
    int code;

    pthread_mutex_lock(&t->mutex);
    code = t->refusing;
    unlock(t);
    return code;
}

void turn_seat(struct turn *t, const struct sleeper *who, unsigned n)
{
    unsigned seated = 0;
    bool first;

    pthread_mutex_lock(&t->mutex);
    first = t->lobby.n == 0; /* else one has been woken, and is on its way to the turn */
    while (seated < n && is_to_be_had(t) && lobby_seat(&t->lobby, who[seated])) {
        seated++;
    }
    if (first && t->holder == NULL) {
        admit(t);
    }
    unlock(t);
    while (seated < n) {
        wakeup_call(who[seated++].call);
    }
}

bool turn_watch_lobby(struct turn *t)
{
    bool some;

    pthread_mutex_lock(&t->mutex);
    if (lobby_is_stuck(&t->lobby, clock_us())) {
        empty_lobby(t);
    }
    some = t->lobby.n != 0;
    unlock(t);
    return some;
}

unsigned turn_queued(struct turn *t)
{
    unsigned n;

    pthread_mutex_lock(&t->mutex);
    n = is_to_be_had(t) ? t->n_waiting + t->lobby.n : 0;
    unlock(t);
    return n;
}

void turn_state(struct turn *t, unsigned *waiting, bool *held)
{
    pthread_mutex_lock(&t->mutex);
    *waiting = t->n_waiting;
    *held = t->holder != NULL;
    unlock(t);
}

static struct turn_holder with_process(struct turn_holder h)
{
    h.process = h.process == 0 && h.grant != 0 ? getpid() : h.process;
    return h;
}

void turn_holders(struct turn *t, struct turn_holder *holder, struct turn_holder *loser)
{
    pthread_mutex_lock(&t->mutex);
    *holder = with_process(t->holder != NULL ? t->held : (struct turn_holder){0});
    *loser = with_process(t->loser);
    t->held.is_wanted = t->first != NULL;
    unlock(t);
}

struct turn_holder turn_holder(struct turn *t)
{
    struct turn_holder holder;

    pthread_mutex_lock(&t->mutex);
    holder = with_process(t->holder != NULL ? t->held : (struct turn_holder){0});
    unlock(t);
    return holder;
}

void turn_expire(struct turn *t, bool contested)
{
    bool tell = false;

    pthread_mutex_lock(&t->mutex);
    if (contested && t->holder != NULL) {
        note_wanted(t, clock_ms());
    }
    if (expired(t) && (contested || t->first != NULL)) {
        take_away(t);
        tell = t->holder == NULL;
    }
    unlock(t);
    if (tell) {
        t->notify(t->ctx);
    }
}

void turn_refuse(struct turn *t, int code)
{
    pthread_mutex_lock(&t->mutex);
    t->refusing = code;
    if (code != DUST_OK) {
        turn_away(t, code);
    } else {
        grant_next(t); /* a ticket stays in the queue until its thread has seen the refusal */
    }
    unlock(t);
}

void turn_close(struct turn *t)
{
    pthread_mutex_lock(&t->mutex);
    t->closing = true;
    turn_away(t, DUST_CLOSED);
    unlock(t);
}

void turn_reopen(struct turn *t)
{
    pthread_mutex_lock(&t->mutex);
    t->closing = t->open = false;
    t->cut_off_ms = 0;
    t->refusing = DUST_OK;
    unlock(t);
}
