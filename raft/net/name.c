/*   unresolved ──an answer with addresses──▶ resolved ──"no such name", or no address that may be used──▶ unresolved
 *
 * Invariants
 *   - An answer never replaces one to a later lookup.
 *   - A failure is logged once, however often the lookup is repeated, and so is its end.
 *
 * Failure cases
 *   - The resolver fails, or does not answer: the addresses stay as they were, so a cluster outlives its DNS server.
 *   - A query is lost, and the resolver would wait for seconds: another lookup starts beside it after OVERTAKE_MS. */
#include "raft/net/name.h"

#include <string.h>

#define OVERTAKE_MS 1000u
#define SILENT_MS 2000u /* without an answer, until that is logged */

void name_init(struct name *name, const struct address *address, bool loopback_only, struct report *report)
{
    *name = (struct name){.address = *address, .loopback_only = loopback_only, .report = report};
    lookup_unanswered(address, &name->answer.why);
}

/* Starts another lookup of the name if the last is old enough. One that has no answer yet gets at least OVERTAKE_MS
 * first. */
bool name_refresh(struct name *name, uint64_t now, unsigned age_ms)
{
    unsigned wait_ms = name->n_lookups != 0 && age_ms < OVERTAKE_MS ? OVERTAKE_MS : age_ms;
    struct lookup *l;

    if (name->n_lookups == NAME_LOOKUPS_MAX || (name->asked_ms != 0 && now - name->asked_ms < wait_ms)) {
        return false;
    }
    name->asked_ms = now;
    l = lookup_start(&name->address, name->loopback_only);
    if (l == NULL) {
        return false;
    }
    if (name->n_lookups == 0) {
        name->waiting_ms = now;
    }
    name->lookups[name->n_lookups++] = l;
    return true;
}

static void log_failure(struct name *name, const struct err *why)
{
    int code = why->code == DUST_REFUSED ? DUST_REFUSED : DUST_AGAIN;

    if (name->logged != code && name->report != NULL) {
        report(name->report, code, "%s%s", why->text, code == DUST_AGAIN ? "; trying again" : "");
    }
    name->logged = code;
}

/* Takes a lookup's answer, and logs if the name has begun or ceased to resolve. */
static void take(struct name *name, const struct answer *answer)
{
    if (answer->n == 0) {
        log_failure(name, &answer->why);
    } else if (name->logged != DUST_OK) {
        name->logged = DUST_OK;
        if (name->report != NULL) {
            report(name->report, DUST_OK, "%s now resolves to %s", name->address.text, answer->addresses[0].text);
        }
    }

    /* A failure of the resolver does not take away the addresses that are known. */
    if (answer->n != 0 || answer->why.code != DUST_AGAIN || name->answer.n == 0) {
        name->answer = *answer;
    }
}

static void release_oldest(struct name *name, unsigned count)
{
    for (unsigned i = 0; i < name->n_lookups; i++) {
        if (i < count) {
            lookup_release(name->lookups[i]);
        } else {
            name->lookups[i - count] = name->lookups[i];
        }
    }
    name->n_lookups -= count;
}

/* Takes the newest answer that has arrived, or logs that the resolver has been silent for too long. */
bool name_collect(struct name *name, uint64_t now)
{
    struct err why;

    /* Take the newest lookup that has an answer, and give up the older ones, whose answers must not replace it. */
    for (unsigned i = name->n_lookups; i > 0; i--) {
        const struct answer *answer = lookup_answer(name->lookups[i - 1]);

        if (answer != NULL) {
            take(name, answer);
            release_oldest(name, i);
            name->waiting_ms = now;
            return true;
        }
    }
    if (name->n_lookups != 0 && name->logged == DUST_OK && now - name->waiting_ms >= SILENT_MS) {
        lookup_unanswered(&name->address, &why);
        log_failure(name, &why);
    }
    return false;
}

int name_position(const struct name *name, const char *address)
{
    for (unsigned i = 0; i < name->answer.n; i++) {
        if (strcmp(name->answer.addresses[i].text, address) == 0) {
            return (int)i;
        }
    }
    return -1;
}

void name_deinit(struct name *name)
{
    release_oldest(name, name->n_lookups);
}
