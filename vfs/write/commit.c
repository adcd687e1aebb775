#include "vfs/write/commit.h"

#include <assert.h>
#include <stdlib.h>
#include <time.h>

#include "vfs/format/entry.h"
#include "vfs/store/store.h"
#include "vfs/util/clock.h"
#include "vfs/util/wait_scope.h"

struct commit *commit_new(size_t room)
{
    struct commit *c = calloc(1, sizeof *c + room);

    if (c == NULL) {
        return NULL;
    }
    c->refs = 2;
    return c;
}

void commit_unref(struct commit *c)
{
    if (atomic_fetch_sub(&c->refs, 1) == 1) {
        sealed_free(c->spent);
        free(c->gift);
        free(c);
    }
}

bool commit_done_quietly(struct commit *c, int code, const char *text, const void **call)
{
    bool heard;

    assert(atomic_load(&c->state) != COMMIT_DONE); /* it completes once */
    if (code == DUST_OK) {
        c->err.code = DUST_OK;
    } else {
        err_set(&c->err, code, "%s", text != NULL ? text : err_text(code));
    }
    heard = atomic_exchange(&c->state, COMMIT_DONE) == COMMIT_UNDER_WAY;
    *call = wakeup_tell(&c->outcome);
    if (c->told != NULL) {
        c->told(c, c->told_arg);
    }
    commit_unref(c);
    return heard;
}

bool commit_done(struct commit *c, int code, const char *text)
{
    const void *call;
    bool heard = commit_done_quietly(c, code, text, &call);

    wakeup_call(call);
    return heard;
}

bool commit_abandon(struct commit *c)
{
    int before = COMMIT_UNDER_WAY;

    return atomic_compare_exchange_strong(&c->state, &before, COMMIT_ABANDONED);
}

static int wait_for(struct commit *c, uint32_t timeout_ms, bool then_abandon, struct err *e)
{
    uint64_t until = clock_ms() + timeout_ms;

    while (atomic_load(&c->state) != COMMIT_DONE && !wait_is_over(until)) {
        struct timespec wake = wait_slice_end(until);
        uint32_t seen = wakeup_seen(&c->outcome);

        if (atomic_load(&c->state) != COMMIT_DONE) {
            wakeup_wait(&c->outcome, seen, &wake);
        }
    }
    if (then_abandon) {
        commit_abandon(c);
    }
    if (atomic_load(&c->state) != COMMIT_DONE) {
        return COMMIT_PENDING;
    }
    if (e != NULL && c->err.code == DUST_OK) {
        e->code = DUST_OK;
        e->text[0] = '\0';
    } else if (e != NULL) {
        *e = c->err;
    }
    return c->err.code;
}

int commit_wait(struct commit *c, uint32_t timeout_ms, struct err *e)
{
    return wait_for(c, timeout_ms, true, e);
}

int commit_wait_agreed(struct commit *c, struct store *s, uint32_t timeout_ms, struct err *e)
{
    uint64_t since = clock_ms(), now = since, until = since + timeout_ms;
    int rv;

    do {
        rv = wait_for(c, (uint32_t)(until - now), false, e);
        until = store_patience(s, since, timeout_ms);
        now = clock_ms();
    } while (rv == COMMIT_PENDING && until > now && wait_cancelled() == DUST_OK);
    return rv == COMMIT_PENDING ? wait_for(c, 0, true, e) : rv;
}
