/* Pages that were changed underneath: looked for, and fetched anew from another member.
 *
 * Found they are by whoever reads them: a query, an entry that is to be applied, a checkpoint, a transfer to somebody
 * else; and by a slow walk through all of app.db (scrub.c), for what nobody reads. From then on
 * the page is not served (database_check, read_frame); everything else is.
 *
 *   well ──a page is found damaged──▶ damaged ──this member leads: it hands over, to each in turn──▶ damaged
 *                                     damaged ──another leads──▶ repairing: a transfer of all pages that differ
 *                                     damaged ──this is the only voter, and a standby is up──▶ repairing: from that one
 *                                     damaged ──it leads, and a change of the members does not end──▶ likewise
 *                                     damaged ──it leads, and the other voters have not helped──▶ likewise
 *                                     damaged ──tried in vain with all of them, and again──▶ damaged, left for a while
 *                                     repairing ──folded into app.db──▶ well
 *                                     repairing ──no answer, damaged there, too, or the leader changed──▶ damaged
 *
 * While it repairs, nothing is applied (applier.h), so that the version that is fetched is not older than what is
 * here; what was passed over is replayed from the log afterwards; also if nobody is left to fetch from.
 * Without another member the page stays as it is: an error for whoever reads it.
 *
 * A member whose checksums were rebuilt is unverified (vfs/disk/sums.h), and goes through the same repair to compare all
 * its pages. Until then it sends no page to others, and its reads and writes wait (database.verifying).
 *
 * Failure cases of an unverified member
 *   - No other member has any data: there is nothing to compare with, and it counts as verified.
 *   - No comparison has run for VERIFY_PATIENCE_MS although there is a leader: reads and writes go on. The member keeps
 *     trying, and still sends no page.
 *   - The other member is unverified too: the comparison succeeds only if all pages are equal. If they are not, the
 *     member applies its log and tries again later.
 *   - All voters are unverified: each hands the leadership over in turn. The one that gets it back keeps it for a while,
 *     so that the others can compare with it. */
#include "raft/health/repair.h"

#include <stdlib.h>

#include "raft/core/state.h"
#include "raft/health/scrub.h"
#include "raft/membership/change.h"
#include "raft/replication/applier.h"
#include "raft/replication/catalog.h"
#include "raft/transfer/receiver.h"
#include "raft/transfer/sender.h"

#define RETRY_MS 500u
#define AGAIN_MS 60000u /* while it repairs, nothing is put into effect: not all the time, if nothing comes */
#define IN_VAIN_MAX 2u  /* times the number of members */
#define GIVEN_UP_MAX 4u /* the time to the next try doubles so often */
#define HELD_UP_MAX 10u
#define VOTER_TRIES_MAX 4u
#define VERIFY_PATIENCE_MS 10000u
#define VERIFY_AGAIN_MS 1500u /* time enough to apply the log and run a checkpoint */
#define VERIFY_STAY_MS 5000u

struct repair {
    uint64_t tried_ms;
    bool asked;        /* pages were requested; the next attempt sees whether they came */
    bool refused;      /* they are corrupt on that member too */
    raft_id from;      /* the member that was asked last */
    unsigned in_vain;  /* attempts that brought no pages, or that transferred the leadership */
    unsigned given_up; /* how often the repair was postponed */
    unsigned held_up;  /* attempts in a row at which a membership change prevented a leadership transfer */
    unsigned tries;    /* leadership transfers and refusals since a standby was last asked */
    bool from_standby; /* it leads, and has asked a standby because of those */
    uint64_t again_ms; /* no attempt before this time */

    uint64_t patient_until_ms; /* while unverified: reads and writes wait until then */
    uint64_t stay_until_ms;    /* while unverified: the leadership is not handed over again before then */
};

struct repair *repair_new(void)
{
    return calloc(1, sizeof(struct repair));
}

void repair_reset(struct replica *r)
{
    r->repair->asked = false;
}

void repair_refused(struct replica *r)
{
    r->repair->refused = true;
}

/* A leader cannot hand over if there is no other voter; nor while a change of the members is under way. That may last: who is no
 * voter any more has the page, and the voter whose consent is wanted waits for this very page. For an added database it
 * never hands over, because that would disturb all the others. */
static bool stays_leader(const struct replica *r)
{
    return r->id != 0 || inside_sole_voter(&r->node->raft) || r->repair->held_up > HELD_UP_MAX;
}

/* No other voter has the page, or none can take over because it needs that page to catch up. */
static bool needs_standby(const struct replica *r)
{
    const char *address;

    return r->repair->tries >= VOTER_TRIES_MAX && atomic_load(&r->db->damaged) != 0 &&
           change_next_up(r->node, r->repair->from, RAFT_STANDBY, &address) != 0;
}

bool repair_may_ask(const struct replica *r, raft_id id)
{
    const struct node *n = r->node;

    return node_is_leader(n) ? (stays_leader(r) || r->repair->from_standby) && node_knows(n, id)
                             : node_leader(n, NULL) == id;
}

/* Does no entry need the page? Or is nobody there who could have it? fsm.c says so then. */
static bool can_do_without(const struct replica *r)
{
    return r->id != 0 || !applier_missed_entry(r) || r->node->raft.configuration.n == 1;
}

/* Nobody who is up has got what is missing here: leave it for a while. What was passed over is applied. */
static void give_up_for_now(struct replica *r)
{
    struct node *n = r->node;
    struct repair *p = r->repair;

    p->in_vain = 0;
    p->again_ms = node_now(n) + (AGAIN_MS << p->given_up);
    p->given_up += p->given_up < GIVEN_UP_MAX;
    if (applier_paused(r)) {
        applier_resume(r);
    }
}

static void verify_tick(struct replica *r)
{
    struct node *n = r->node;
    struct repair *p = r->repair;
    bool comparing = receiver_next_page(n) != 0 || receiver_writing(n);

    if (node_is_leader(n) && !comparing && sender_others_are_empty(r)) {
        report(&r->db->report, DUST_OK,
            "the page checksums were lost and have been rebuilt; there is no other copy to compare the pages with");
        database_verified(r->db);
        if (applier_paused(r) && atomic_load(&r->db->damaged) == 0) {
            applier_resume(r); /* apply what was skipped during an earlier attempt */
        }
    } else if (p->patient_until_ms == 0 || comparing || !node_is_led(n)) {
        p->patient_until_ms = node_now(n) + VERIFY_PATIENCE_MS;
    } else if (node_now(n) >= p->patient_until_ms && atomic_exchange(&r->db->verifying, false)) {
        report(&r->db->report, DUST_AGAIN,
            "the page checksums were lost and have been rebuilt, and no other member can confirm the pages yet. This "
            "member serves them, but sends them to no other member. Start the members that are down");
    }
}

/* With no page known to be corrupt: is it too early for the next comparison? */
static bool verify_postponed(struct replica *r)
{
    struct node *n = r->node;
    struct repair *p = r->repair;

    if (p->refused) {
        p->asked = p->refused = false;
        p->again_ms = node_now(n) + (VERIFY_AGAIN_MS << p->given_up);
        p->given_up += p->given_up < GIVEN_UP_MAX;
        applier_resume(r); /* apply what was skipped meanwhile */
        return true;
    }
    return node_is_leader(n) && !stays_leader(r) && !applier_paused(r) &&
           (node_now(n) < p->stay_until_ms || sender_busy(n));
}

static raft_id next_to_ask(const struct replica *r, const char **address)
{
    bool standby_first = r->id == 0 || r->repair->in_vain % 3 == 2;
    raft_id id = change_next_up(r->node, r->repair->from, standby_first ? RAFT_STANDBY : RAFT_VOTER, address);

    return id != 0 || r->id == 0
               ? id
               : change_next_up(r->node, r->repair->from, standby_first ? RAFT_VOTER : RAFT_STANDBY, address);
}

bool repair_is_due(const struct replica *r)
{
    return (atomic_load(&r->db->damaged) != 0 || database_unverified(r->db)) &&
           node_now(r->node) >= r->repair->again_ms && r->node->raft.configuration.n > 1;
}

void repair_tick(struct replica *r)
{
    struct node *n = r->node;
    struct repair *p = r->repair;
    struct requester nobody = {0};
    const char *address;
    bool is_leader_untried;
    raft_id id;

    if (database_unverified(r->db)) {
        verify_tick(r);
    }
    if (n->stopping) {
        return;
    }
    if (atomic_load(&r->db->damaged) == 0 && !database_unverified(r->db)) {
        p->asked = false;
        p->in_vain = p->given_up = p->tries = 0;
        p->again_ms = 0;
        if (r->row == NULL || r->row->is_scrubbed) {
            scrub_tick(r);
        }
        return;
    }
    if (atomic_load(&r->db->damaged) == 0 && verify_postponed(r)) {
        return;
    }
    if (node_now(n) - p->tried_ms < RETRY_MS || (node_now(n) < p->again_ms && can_do_without(r)) ||
        receiver_next_page(n) != 0 || receiver_writing(n)) {
        return;
    }
    p->tried_ms = node_now(n);
    p->held_up = change_busy(n) && n->raft.configuration_uncommitted_index != 0 ? p->held_up + 1 : 0;
    /* (A leader that has been silent, or has no majority, has them still. The only voter has others waiting.) */
    p->in_vain += p->asked && (p->refused || node_is_leader(n));
    p->tries = p->asked && p->from_standby ? 0 : p->tries + p->refused;
    is_leader_untried = !node_is_leader(n) && !p->refused; /* the current leader may have the page */
    p->asked = p->refused = false;
    p->from_standby = node_is_leader(n) && needs_standby(r);
    if (p->in_vain > IN_VAIN_MAX * n->raft.configuration.n && can_do_without(r) && !is_leader_untried) {
        give_up_for_now(r);
        return;
    }
    if (node_is_leader(n) && !stays_leader(r) && !p->from_standby) {
        p->tries++;
        change_lead(n, &nobody, CHANGE_TRANSFER, 0);
        p->in_vain += change_running(n, CHANGE_TRANSFER);
        p->stay_until_ms = change_running(n, CHANGE_TRANSFER) ? node_now(n) + VERIFY_STAY_MS : 0;
        return;
    }
    id = node_is_leader(n) ? next_to_ask(r, &address) : node_leader(n, &address);
    if (id != 0 && (node_is_leader(n) || n->leader_ready)) {
        p->from = id;
        p->asked = receiver_repair(r, id, address);
    } else if (node_is_leader(n) && applier_paused(r) && can_do_without(r)) {
        applier_resume(r); /* it was to repair, and is alone now: what was passed over is applied */
    }
}
