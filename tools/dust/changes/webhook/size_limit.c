#include "tools/dust/changes/webhook/size_limit.h"

#include "tools/dust/archive/aws/http_client.h"
#include "vfs/util/clock.h"

#define FIRST_TRIAL 1000000u /* just below the limit of nginx */
#define SMALL_TRIAL 4096u
#define LARGE_REQUEST ((uint64_t)128 << 10)
#define KEEP_MS 600000u
#define STUCK_MS 300000u

void size_limit_expire(struct size_limit *l)
{
    if (l->lowered_ms != 0 && clock_ms() - l->lowered_ms >= KEEP_MS) {
        *l = (struct size_limit){.bytes = 0};
    }
}

/* Decides whether a receiver or a proxy might fail in this way because a request is too large. */
static bool may_be_about_size(uint32_t cause)
{
    return cause == CAUSE_CUT || cause == CAUSE_TIMEOUT || cause == 400 || cause == 408 || cause == STATUS_TOO_LARGE ||
           cause == 422 || cause == 500 || cause == 502 || cause == 504;
}

/* Decides what a failed request says about the limit. SIZE_LOWERED only says that a smaller request is worth a trial.
 * The caller lowers the limit. */
static enum size_verdict judge_failure(struct size_limit *l, uint64_t size, uint32_t cause, bool can_shrink)
{
    bool is_certain = cause == STATUS_TOO_LARGE;
    bool is_costly = cause == CAUSE_TIMEOUT && size >= LARGE_REQUEST;

    if (!may_be_about_size(cause)) {
        l->suspect_ms = 0;
        return SIZE_KEPT;
    }

    /* Even a small request has failed, so go back to the last limit that has worked. */
    if (!can_shrink || size <= (is_certain ? SMALL_REQUEST : SMALL_TRIAL)) {
        l->bytes = l->proven;
        l->refused = l->suspect_ms = 0;
        return SIZE_NOT_THE_CAUSE;
    }

    /* This is not the first such failure in a row. */
    if (l->suspect_ms != 0) {
        return SIZE_LOWERED;
    }
    /* One failure may be chance, but a second wait for a large request costs too much. */
    l->suspect_ms = clock_ms();
    return is_certain || is_costly ? SIZE_LOWERED : SIZE_KEPT;
}

/* Lowers the limit below a request that has failed: to half after a 413, and otherwise to a quarter. */
static void lower(struct size_limit *l, uint64_t size, uint32_t cause)
{
    uint64_t smaller = size / (cause == STATUS_TOO_LARGE ? 2 : 4);
    uint64_t most = l->bytes != 0 ? l->bytes : FIRST_TRIAL;

    l->bytes = smaller < most ? smaller : most;
    l->lowered_ms = clock_ms();
}

enum size_verdict size_limit_note_failure(struct size_limit *l, uint64_t size, uint32_t cause, bool can_shrink)
{
    enum size_verdict verdict = judge_failure(l, size, cause, can_shrink);

    if (verdict == SIZE_LOWERED) {
        lower(l, size, cause);
    }
    return verdict;
}

/* Decides, with requests that have no rows, whether the receiver refuses this size. Every small probe has to pass, and
 * every large one has to fail. Their order is irregular, because a load balancer with a broken server fails in turns. A
 * receiver that fails at random fits it at most once in 4,096 times. */
static bool probes_show_limit(uint64_t size, size_probe probe, void *user)
{
    for (const char *kind = "sLsLLssLLLss"; *kind != '\0'; kind++) {
        bool is_large = *kind == 'L';
        uint32_t cause = probe(user, is_large ? size : 0);
        bool is_expected = is_large ? may_be_about_size(cause) : cause == PROBE_ACCEPTED;

        if (!is_expected) {
            return false;
        }
        if (cause == CAUSE_TIMEOUT) { /* more such waits would cost too much */
            return probe(user, 0) == PROBE_ACCEPTED;
        }
    }
    return true;
}

enum size_verdict size_limit_note_whole_failure(
    struct size_limit *l, uint64_t size, uint32_t cause, size_probe probe, void *user)
{
    enum size_verdict verdict = judge_failure(l, size, cause, true);
    bool needs_probes;

    if (verdict != SIZE_LOWERED) {
        return verdict;
    }
    needs_probes = cause != STATUS_TOO_LARGE && clock_ms() - l->suspect_ms < STUCK_MS;
    if (needs_probes && !probes_show_limit(size, probe, user)) {
        return SIZE_KEPT;
    }
    l->refused = size;
    lower(l, size, cause);
    return SIZE_LOWERED;
}

void size_limit_note_success(struct size_limit *l)
{
    l->proven = l->bytes;
    l->suspect_ms = 0;
}
