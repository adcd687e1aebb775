/* decision - decides what a watcher sends, so that the watchers of a cluster send each message once. Pure functions.
 *
 * The watchers talk only through their notices (notice.h), which the members relay while they have a leader. Each keeps a copy of the
 * newest ledger that it has seen. None is the leader: whoever has something to decide or to deliver claims a turn.
 *
 *   idle ──work is due, and no other claim is seen──▶ claiming ──CLAIM_MS pass──▶ one decision, and the deliveries ──▶ idle
 *                                                        └──a lower id claims too, the work is done, or touch is lost──▶ idle
 *
 * A watcher whose member is down or has no leader is out of touch. It cannot learn what the others send, so it judges from what
 * listens at their addresses who is best placed, and waits the longer the more are ahead of it. It sends one alert, and enters that into
 * the ledger when it is back in touch, so that the all-clear is the cluster's.
 *
 * Invariants
 *   - Only a turn changes a ledger's version. A watcher out of touch only raises the count of deliveries.
 *   - Messages are delivered in the order of their numbers. While the outbox is full, nothing is decided.
 *   - An all-clear needs every watcher in touch to have seen no problem for LASTING_MS.
 *
 * Failure cases
 *   - The target refuses or does not answer: the turn ends, and this watcher backs off. Another takes the next turn.
 *   - The watcher dies or hangs in its turn: its claim ends with its record or its member.
 *   - It dies between a delivery and the relay of its notice, or a notice takes over half of CLAIM_MS: a message may come twice.
 *   - A machine returns with an old ledger: it takes the newer one before it may claim.
 *   - A machine is cut off from the others, but not from the target: both sides send an alert. */
#ifndef DUST_TOOLS_ALERT_DECISION_H
#define DUST_TOOLS_ALERT_DECISION_H

#include "tools/dust/doctor/alert/failovers.h"
#include "tools/dust/doctor/alert/problems.h"

#define CLAIM_MS 6000U

/* What is at another member's address. */
enum reach { REACH_NOTHING, REACH_MACHINE, REACH_MEMBER };

struct other_watcher {
    uint64_t member;
    bool is_member_up, is_running;
    struct notice notice;
};

/* What a watcher knows at one moment. */
struct survey {
    uint64_t now_ms, wall_s;
    bool is_member_up, is_in_touch;

    /* In touch. */
    struct known_members members;
    unsigned n_others, n_locks;
    struct other_watcher others[ROSTER_MAX];
    struct seen_lock locks[LOCKS_MAX];

    /* Out of touch: by the position in the watcher's own list of members. */
    enum reach reach[ROSTER_MAX];
};

/* It begins as zeros, except for the first two fields. */
struct watcher {
    struct notice notice;
    const char *remedy; /* the last line of an alert */

    struct look look;
    struct problems problems;
    struct failovers failovers;
    uint64_t in_touch_ms, out_of_touch_ms; /* since when; one of them is 0 */
    uint64_t unspoken_ms;                  /* since when the cluster cannot speak for itself either, or 0 */
    uint64_t deferred_ms;                  /* when it last left the alert to another watcher */
    uint64_t claimed_ms, retry_ms;
    unsigned n_failures;
    bool has_decided; /* in this turn */
    struct {
        uint64_t member, running_ms;
    } heard[ROSTER_MAX]; /* by the position in survey.others */
};

/* Call it about once a second, with the doctor's findings if they are new. Returns a message to deliver now, or NULL. Publish the
 * notice afterwards. */
const struct alert_message *watcher_step(struct watcher *w, const struct survey *s, const struct look *look);

/* Gives the outcome for that message. Publish the notice again. */
void watcher_note_delivery(struct watcher *w, bool is_delivered, uint64_t now_ms);

#endif
