#include "tools/dust/doctor/alert/failovers.h"

#include <string.h>

#define RECORD_DELAY_MS 6000U

/* A lock that is new takes the place of the one that was seen least recently. */
static struct followed_lock *follow(struct failovers *f, const struct seen_lock *lock)
{
    struct followed_lock *oldest = f->locks;

    for (struct followed_lock *l = f->locks; l < f->locks + LOCKS_MAX; l++) {
        if (strcmp(l->name, lock->name) == 0) {
            return l;
        }
        oldest = l->seen_ms < oldest->seen_ms ? l : oldest;
    }
    *oldest = (struct followed_lock){.member = 0};
    memcpy(oldest->name, lock->name, sizeof oldest->name);
    return oldest;
}

static struct seen_run run_on(const struct seen_lock *lock, uint64_t member)
{
    for (unsigned i = 0; i < lock->n_runs; i++) {
        if (lock->runs[i].member == member) {
            return lock->runs[i];
        }
    }
    return (struct seen_run){.state = RUN_OTHER};
}

static void note_move(struct followed_lock *l, const struct seen_lock *lock, uint64_t now_ms)
{
    const struct failover move = {
        .from = l->member, .to = lock->member, .token = lock->token, .since_s = lock->since_s};
    struct seen_run former = run_on(lock, l->member);

    if (l->is_orphan || (former.is_silent && former.state == RUN_ACTIVE)) {
        l->found = move;
    } else if (l->move.token == 0) {
        l->move = move;
        l->moved_token = l->token;
        l->moved_ms = now_ms;
    }
}

static void look_for_crash(struct followed_lock *l, const struct seen_lock *lock, uint64_t now_ms)
{
    struct seen_run former = run_on(lock, l->move.from);
    bool has_crashed = former.state == RUN_FAILED && former.token >= l->moved_token;

    if (has_crashed && l->found.token == 0) {
        l->found = l->move;
        l->found.is_crash = true;
    }
    if (has_crashed || now_ms - l->moved_ms > RECORD_DELAY_MS) {
        l->move.token = 0;
    }
}

void failovers_note(struct failovers *f, const struct seen_lock *lock, uint64_t now_ms)
{
    struct followed_lock *l = follow(f, lock);
    struct seen_run run = run_on(lock, lock->member);
    bool has_lost_run;

    if (l->member != 0 && l->member != lock->member && !l->is_orderly) {
        note_move(l, lock, now_ms);
    }
    if (l->move.token != 0) {
        look_for_crash(l, lock, now_ms);
    }

    /* A record names the token only once the program has started. */
    l->has_run = (l->has_run && l->token == lock->token) || run.token == lock->token;
    has_lost_run = l->has_run && (run.token != lock->token || run.state == RUN_STOPPED);
    l->is_orphan = has_lost_run || run.is_silent;
    l->is_orderly = lock->is_orderly;
    l->member = lock->member;
    l->token = lock->token;
    l->seen_ms = now_ms;
}
