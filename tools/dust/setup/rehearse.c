/* dust rehearse: moves the application to each machine that could take it over, and back.
 *
 *   checked ──▶ moving ──the lock has arrived──▶ starting ──the application is up──▶ watching ──▶ moving to the next, or home
 *   any ──a failure, the timeout or a signal──▶ moving home
 *
 * Invariant: it only offers the lock, as `dust transfer` does. It keeps no state, so if it is killed, the application stays where it
 * is, under the usual supervision.
 *
 * Failure cases
 *   - The application exits or the machine dies: any member may take the free lock, from which it is then moved home.
 *   - It fails at home too: it stays wherever the lock goes next. */
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/identity/start_record.h"
#include "raft/net/roster.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/stop.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/text.h"
#include "tools/dust/doctor/alert/target.h"
#include "tools/dust/doctor/examination.h"
#include "tools/dust/host/promotion.h"
#include "tools/dust/setup/alert_file.h"
#include "tools/dust/setup/child.h"
#include "tools/dust/setup/client_path.h"
#include "tools/dust/setup/dialog.h"
#include "tools/dust/setup/installation.h"
#include "tools/dust/setup/program_lock.h"
#include "tools/dust/setup/subcommands.h"
#include "tools/dust/setup/timeout.h"
#include "vfs/util/clock.h"

#define ACCEPT_MS 5000U
#define INTERRUPTED "the rehearsal was interrupted"

struct rehearsal {
    const struct request *request;
    struct program_lock lock;
    struct machine home;
    struct client_path clients;
    const char *alert; /* the target, or NULL */
    uint64_t others[ROSTER_MAX];
    unsigned n_others;
    bool is_going_home; /* after a failure or a signal; a signal no longer counts */
};

/* One stay on a machine. */
struct visit {
    struct machine machine;
    uint64_t token;
    uint64_t stopped_ms, arrived_ms; /* when the former copy was told to stop, and when the lock was taken here */
};

static bool is_interrupted(const struct rehearsal *h)
{
    return !h->is_going_home && stop_requested() != 0;
}

/* ---- before ---- */

/* Returns whether this finding of the doctor forbids a rehearsal. The other warnings do not keep a failover from
 * working, or are what a rehearsal is meant to settle. */
static bool stands_in_the_way(const struct finding *f)
{
    return f->level == FINDING_CRITICAL || f->check == CHECK_MEMBER_DOWN || f->check == CHECK_VOTERS_UNREACHABLE ||
           f->check == CHECK_PROGRAM_PAUSED || (f->level == FINDING_WARNING && f->check == CHECK_PROGRAM_STOPPED) ||
           f->check == CHECK_FLAGS_DIFFER || f->check == CHECK_PROGRAM_FAILING || f->check == CHECK_MEMBER_INCOMPLETE;
}

static int consult_doctor(const struct rehearsal *h)
{
    struct findings found = {.n = 0};
    unsigned n_obstacles = 0;
    int rv = examine_member(h->request, h->request->args[0], false, &found);

    for (size_t i = 0; i < found.n; i++) {
        if (stands_in_the_way(&found.list[i])) {
            finding_print(&found.list[i]);
            n_obstacles++;
        }
    }
    findings_free(&found);
    return n_obstacles != 0 ? complain(EXIT_FAILED, "nothing was moved. Mend that first") : rv;
}

/* Says why the cluster could not elect another leader, or returns NULL if it could. */
static const char *find_cluster_fault(const struct rehearsal *h)
{
    static const char down[] =
        "SELECT printf('member %d at %s is down, or it and the leader at %s cannot reach each other', id, address, "
        "(SELECT address FROM temp.dust_members WHERE is_leader)) FROM temp.dust_members WHERE role = 'voter' AND "
        "state = 'down'";
    char *text = one_text(h->lock.db, down, NULL);

    return text != NULL ? formatted("%z", text) : program_lock_closed_path(&h->lock);
}

/* Checks that a failover is possible, lists the machines to visit, and asks the operator. Returns an exit code. */
static int make_plan(struct rehearsal *h)
{
    static const char others[] =
        "SELECT member FROM temp.dust_starts WHERE kind = 'lock' AND name = ? AND member > %llu "
        "AND member != %llu ORDER BY member";
    const char *fault = find_cluster_fault(h);
    uint64_t id = 0;

    if (fault != NULL) {
        return complain(EXIT_FAILED, "nothing was moved, because %s", fault);
    }
    if (one_int(h->lock.db, "SELECT count(*) FROM temp.dust_members WHERE role = 'voter'", 0) < PROMOTION_VOTERS) {
        return complain(EXIT_FAILED,
            "nothing was moved, because a failover needs three voters. `dust doctor` says what is missing");
    }
    h->home = program_lock_machine(&h->lock, program_lock_row(&h->lock).member);

    /* Fetch the waiting members one at a time, by ascending id. No row gives the id 0. */
    do {
        id = strtoull(
            formatted("%z", one_text(h->lock.db, formatted(others, id, h->home.id), h->lock.claim.name)), NULL, 10);
        h->others[h->n_others] = id;
    } while (id != 0 && ++h->n_others < ROSTER_MAX);
    if (h->home.id == 0 || h->n_others == 0) {
        return complain(
            EXIT_FAILED, "the application does not run, or no other member waits for it. `dust doctor` says why");
    }
    client_path_find(&h->clients, h->request->config_path, h->home.ports);
    fault = client_path_lacks(&h->clients);
    if (fault != NULL) {
        return complain(EXIT_FAILED, "nothing was moved, because %s. `dust doctor` says why", fault);
    }
    print_line("The application runs on %s. It will move to %u other machine%s and back, and so pause %u times.",
        machine_name(&h->home), h->n_others, h->n_others == 1 ? "" : "s", h->n_others + 1);
    return confirm(h->request, "Go on?");
}

/* ---- one visit; the functions return the cause of a failure, or NULL ---- */

/* Offers the lock to the machine, and waits until that holds it. */
static const char *await_lock(struct rehearsal *h, struct visit *v)
{
    uint64_t offered_ms = 0, until_ms = clock_ms() + timeout_ms_of(h->request) + ACCEPT_MS;
    struct err e;

    for (; !is_interrupted(h) && clock_ms() < until_ms; poll(NULL, 0, LOOK_MS)) {
        struct lock_row row = program_lock_row(&h->lock);

        if (row.member == v->machine.id && row.state == LOCK_HELD) {
            v->token = row.token;
            v->arrived_ms = clock_ms();
            return NULL;
        }
        if (row.state == LOCK_PAUSED) {
            return "the application was paused meanwhile";
        }
        if (lock_is_moving(&row)) { /* the former copy has its own time to stop */
            if (v->stopped_ms == 0) {
                v->stopped_ms = clock_ms();
            }
            until_ms = clock_ms() + timeout_ms_of(h->request);
        } else if (row.member != 0 && row.next != v->machine.id) {
            (void)claim_offer(&h->lock.claim, v->machine.id, false, &e); /* a failure is tried again */
            offered_ms = clock_ms();
        } else if (offered_ms != 0 && row.state == LOCK_OFFERED && clock_ms() - offered_ms >= ACCEPT_MS &&
                   !h->is_going_home) {
            return "it does not accept the lock. `dust doctor` there says why";
        }
    }
    return is_interrupted(h) ? INTERRUPTED : "the lock has not arrived in time";
}

/* Waits a moment for the member's record to say why it has released the lock, and returns that reason. */
static const char *await_cause(const struct rehearsal *h, const struct visit *v)
{
    for (uint64_t until_ms = clock_ms() + REPORT_MS; clock_ms() < until_ms; poll(NULL, 0, LOOK_MS)) {
        struct machine m = program_lock_machine(&h->lock, v->machine.id);

        if (!m.is_up) {
            return "its member is down";
        }
        if (m.token == v->token && m.n_failures != 0 && m.problem[0] != '\0') {
            return formatted("%s", m.problem);
        }
    }
    return "it has stopped, or lost its lock";
}

static bool has_lost_lock(struct rehearsal *h, const struct visit *v)
{
    return program_lock_row(&h->lock).token != v->token;
}

/* Waits until the application is up on the machine, and has stayed so for a while. The cause is empty if the machine
 * has lost the lock. */
static const char *watch(struct rehearsal *h, struct visit *v)
{
    uint64_t up_since_ms = 0;

    for (; !is_interrupted(h) && !has_lost_lock(h, v); poll(NULL, 0, 2 * LOOK_MS)) {
        const char *lack;

        v->machine = program_lock_machine(&h->lock, v->machine.id);
        lack = v->machine.token == v->token ? machine_lacks_beside(&v->machine, &h->home) : "it has not started";
        if (lack == NULL && up_since_ms == 0) {
            lack = client_path_lacks(&h->clients);
        }

        /* A lack is a failure once the application has been up, or its time to start is over. */
        if (lack != NULL && (up_since_ms != 0 || clock_ms() - v->arrived_ms >= timeout_ms_of(h->request))) {
            return lack;
        }
        if (lack == NULL && up_since_ms == 0) {
            up_since_ms = clock_ms();
        }
        if (up_since_ms != 0 && clock_ms() - up_since_ms >= (h->is_going_home ? 0 : WATCH_MS)) {
            return NULL;
        }
    }
    return is_interrupted(h) ? INTERRUPTED : "";
}

/* Moves the application to this member, watches it there, and prints how long it was away. */
static const char *visit_machine(struct rehearsal *h, struct visit *v, uint64_t member)
{
    const char *cause;

    *v = (struct visit){.machine = program_lock_machine(&h->lock, member)};
    cause = await_lock(h, v);
    if (cause == NULL) {
        cause = watch(h, v);
    }
    if (cause == NULL && !h->is_going_home) {
        uint64_t stop_ms = v->stopped_ms != 0 ? v->arrived_ms - v->stopped_ms : 0;

        print_line("It ran on %s%s, after a pause of %.1f s.", machine_name(&v->machine),
            member == h->home.id ? " again" : "", (double)(stop_ms + (uint64_t)v->machine.startup_ms) / 1000);
    }
    return cause;
}

/* ---- the whole ---- */

/* Moves the application home after a failure or a signal, and reports the cause. Returns EXIT_FAILED. */
static int give_up(struct rehearsal *h, const struct visit *failed, const char *cause)
{
    const char *fault = NULL;
    struct visit v = {.machine = h->home};

    h->is_going_home = true;
    if (failed->machine.id != h->home.id || stop_requested() != 0) {
        (void)claim_offer(&h->lock.claim, h->home.id, false, &(struct err){0}); /* this withdraws any other offer */
        fault = await_lock(h, &v);
    }

    /* Look for an unknown cause only now, so that the wait for it does not delay the way home. */
    if (cause[0] == '\0') {
        cause = await_cause(h, failed);
    }
    if (stop_requested() != 0 || failed->machine.id == 0) {
        complain(EXIT_FAILED, "%s", cause);
    } else {
        complain(EXIT_FAILED, "the application has failed on %s: %s. Its log on that machine may say more",
            machine_name(&failed->machine), cause);
    }
    if (v.token != 0 && (fault = watch(h, &v)) == NULL) {
        print_line("The application runs on %s again.", machine_name(&h->home));
    } else if (fault != NULL) {
        complain(EXIT_FAILED, "it has not come back up on %s. See `dust doctor`", machine_name(&h->home));
    }
    return EXIT_FAILED;
}

/* The test runs as the service's user, as the real alerts do. `dust setup` has given that user the key file, in a directory
 * that only root can change. */
static bool send_test_alert(const struct rehearsal *h)
{
    const struct request *r = h->request;
    const char *key_path = installation_file_beside(r->config_path, ".key");
    struct stat key;

    if (lstat(key_path, &key) != 0) {
        complain(
            EXIT_FAILED, "cannot tell the service's user, because %s is missing. Run `dust setup` again", key_path);
        return false;
    }
    return child_run_with(key.st_uid, formatted(ALERT_VARIABLE "=%s", h->alert),
        WORDS("env", formatted("%s=1", ALERT_TEST_VARIABLE), own_program(), "doctor", "--config", r->config_path),
        NULL);
}

/* A test that arrives proves the target. Real alerts also need a watcher that outlives any one machine. */
static bool has_two_watchers(const struct rehearsal *h)
{
    char *text = one_text(h->lock.db,
        "SELECT 1 FROM temp.dust_starts WHERE kind = '" START_ALERT "' AND state = '" START_ALIVE "' "
        "GROUP BY kind HAVING count(DISTINCT member) >= 2",
        NULL);
    bool has_two = text != NULL;

    sqlite3_free(text);
    return has_two;
}

/* Moves the application to each of the other machines, and then home. Returns an exit code. */
static int tour(struct rehearsal *h)
{
    for (unsigned i = 0; i <= h->n_others; i++) {
        struct visit v;
        const char *cause = visit_machine(h, &v, i < h->n_others ? h->others[i] : h->home.id);

        if (cause != NULL) {
            return give_up(h, &v, cause);
        }

        /* The leadership follows the lock, so the paths are tried from another side each time. */
        cause = find_cluster_fault(h);
        if (cause != NULL) {
            return give_up(
                h, &(struct visit){.token = 0}, formatted("a real failure would bring no takeover: %s", cause));
        }
    }
    if (h->alert != NULL && !has_two_watchers(h)) {
        return complain(EXIT_FAILED,
            "the application ran on each machine, but fewer than two machines send alerts. Run `dust setup` again on "
            "each, with --alert");
    }
    if (h->alert != NULL && !send_test_alert(h)) {
        return complain(EXIT_FAILED, "the application ran on each machine, but the test alert was not delivered");
    }
    print_line("The rehearsal has passed.%s", h->alert != NULL ? " Check that its test alert has reached you." : "");
    client_path_print(&h->clients);
    if (!h->home.has_check) {
        print_line("Without --health, dust saw only that the application %s.",
            h->home.ports[0] != '\0' ? "listened on its ports" : "kept running");
    }
    return EXIT_OK;
}

/* Runs `dust rehearse`: checks that a failover is possible, asks the operator, and moves the application to each
 * machine and back. */
int run_rehearse(struct request *r)
{
    static struct rehearsal h;
    int rv;

    setvbuf(stdout, NULL, _IOLBF, 0);
    h.request = r;
    rv = r->config_path != NULL ? alert_file_read(installation_file_beside(r->config_path, ALERT_SUFFIX), &h.alert)
                                : EXIT_OK;
    if (rv == EXIT_OK) {
        rv = program_lock_open(&h.lock, r, r->args[0], r->lock);
    }
    if (rv == EXIT_OK) {
        rv = consult_doctor(&h);
    }
    if (rv == EXIT_OK) {
        rv = make_plan(&h);
    }

    /* The first machine was set up before the others had joined, so its --join may still lack them. */
    if (rv == EXIT_OK && r->config_path != NULL && access(r->config_path, W_OK) == 0) {
        (void)update_join_list(r, r->config_path);
    }
    if (rv == EXIT_OK) {
        /* From here on a signal must not end the command at once, because the application has to be moved home. */
        stop_orderly(r->args[0]);
        rv = tour(&h);
    }
    program_lock_close(&h.lock);
    return rv;
}
