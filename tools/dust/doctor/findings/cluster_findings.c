#include "tools/dust/doctor/findings/cluster_findings.h"

#include "raft/util/address.h"
#include "tools/dust/doctor/findings/remedy.h"
#include "vfs/util/report.h"
#include "vfs/util/version_number.h"

#define IF_LOST                                                                                                        \
    "If a majority of the voters is lost for good, stop this member, and `dust recover --in-place %s` saves its data."

/* Returns whether this member is online. If it is not, adds a critical finding with the cause. */
bool cluster_check_online(struct exam *x)
{
    const char *role = text(x, FACTS_STATUS, 0, "role"), *why = text(x, FACTS_STATUS, 0, "failure");
    size_t report = exam_find(x, FACTS_REPORTS, "id", x->self);
    struct finding f = {.level = FINDING_CRITICAL, .check = CHECK_OFFLINE, .member = x->self};

    if (why == NULL && !is(role, "recovering") && !is(role, "failed") && !is(role, "stopped")) {
        return true;
    }
    if (why == NULL) {
        why = text(x, FACTS_STATUS, 0, "slow");
    }
    if (is(role, "recovering") && is(text(x, FACTS_REPORTS, report, "condition"), "disk full")) {
        why = "its disk is full. It comes back by itself once it can write 10 MB";
    }
    f.problem = say("This member is offline");
    f.advice =
        say("The cause: %s. To see its recent errors:", why != NULL ? why : "it is stopping, or does not answer");
    f.command = say("dust status %s", x->db);
    findings_add(x->out, f);
    return false;
}

/* ---- keys ---- */

static bool is_key_refused(const struct exam *x)
{
    for (size_t i = 0; i < x->n_members; i++) {
        struct listed_member m = exam_member_at(x, i);

        if (m.is_current && is(reported(x, &m, "refuses_key"), "1")) {
            return true;
        }
    }
    return false;
}

/* Decides whether a member seems to have a wrong key. A message that cannot be decrypted names no sender. So it is
 * taken for that of a member that listens, but is not heard. */
static bool may_have_other_key(const struct exam *x, const struct listed_member *m)
{
    return !m->is_self && !m->is_up && is(reported(x, m, "is_connected"), "1") && is_key_refused(x);
}

static void add_wrong_key(struct exam *x, enum finding_level level, long long member, char *problem)
{
    findings_add(x->out, (struct finding){level, CHECK_WRONG_KEY, member, problem,
                             say("`dust status` shows each member's key. Stop the member, put the cluster's key into "
                                 "its key file, and start it again%z:",
                                 remedy_place(x, member)),
                             remedy_restart_with_key(x, member)});
}

/* Two members can hear each other only if they share a key. */
static bool hears_other_member(const struct exam *x)
{
    for (size_t i = 0; i < x->n_members; i++) {
        struct listed_member m = exam_member_at(x, i);

        if (!m.is_self && m.is_up) {
            return true;
        }
    }
    return false;
}

/* Reports messages that were refused for their key, and names the member that is probably wrong. */
static void check_wrong_keys(struct exam *x)
{
    bool has_leader = exam_has_leader(x);
    size_t before = x->out->n;

    if (!is_key_refused(x)) {
        return;
    }

    /* If this member hears nobody at all, its own key is the odd one. */
    if (!has_leader && !hears_other_member(x)) {
        add_wrong_key(x, FINDING_CRITICAL, x->self,
            say("This member's key (%s) differs from that of the members that contact it",
                text(x, FACTS_STATUS, 0, "key")));
        return;
    }

    /* Without a leader, followers do not talk to each other, so no member is suspected for its silence. */
    for (size_t i = 0; i < x->n_members; i++) {
        struct listed_member m = exam_member_at(x, i);

        if (has_leader && may_have_other_key(x, &m)) {
            add_wrong_key(x, FINDING_WARNING, m.id,
                say("Member %lld at %s is running, but seems to have a wrong key", m.id, m.address));
        }
    }

    /* No member fits, so the sender may not have joined yet. */
    if (x->out->n == before) {
        findings_add(x->out, (struct finding){has_leader ? FINDING_WARNING : FINDING_CRITICAL, CHECK_WRONG_KEY, 0,
                                 say("A process with a wrong key contacts the cluster"),
                                 say("If it is a new member, start it again with the cluster's key file. To see the "
                                     "fingerprints of both keys:"),
                                 say("dust status %s", x->db)});
    }
}

/* Returns the key fingerprints that most members report, or NULL if no report is current. */
static const char *usual_keys(const struct exam *x)
{
    const char *best = NULL;
    unsigned most = 0;

    for (size_t i = 0; i < x->n_members; i++) {
        struct listed_member m = exam_member_at(x, i);
        const char *keys = m.is_current ? reported(x, &m, "keys") : NULL;
        unsigned count = 0;

        for (size_t k = 0; keys != NULL && text(x, FACTS_REPORTS, k, "id") != NULL; k++) {
            count += is(text(x, FACTS_REPORTS, k, "keys"), keys);
        }
        if (count > most) {
            most = count;
            best = keys;
        }
    }
    return best;
}

/* Reports a member whose keys differ from the usual ones. */
static void check_same_keys(struct exam *x, const struct listed_member *m, const char *usual)
{
    size_t row = remedy_main_start(x, m->id);
    bool watches_file = started(x, row, START_KEY_FLAG)[0] != '\0' && !is(started(x, row, START_KIND), START_SERVE);
    struct finding f = {.level = FINDING_WARNING, .check = CHECK_KEYS_DIFFER, .member = m->id};

    if (!m->is_current || usual == NULL || is(reported(x, m, "keys"), usual)) {
        return;
    }
    f.problem = say("The keys of member %lld at %s (%s) differ from the others' (%s)", m->id, m->address,
        reported(x, m, "keys"), usual);
    f.advice =
        say("If a rotation is under way, finish this round on every member. Otherwise give it the others' key file");

    /* `dust run` reads a changed key file by itself. Any other member needs a restart. */
    if (watches_file) {
        f.advice = say("%z, which its `dust run` then reads. To compare the fingerprints:", f.advice);
        f.command = say("dust sql 'SELECT id, keys FROM dust_reports' %s", x->db);
    } else {
        f.advice = say("%z, stop it, and start it again%z:", f.advice, remedy_place(x, m->id));
        f.command = remedy_restart_with_key(x, m->id);
    }
    findings_add(x->out, f);
}

/* Reports a member that does not use the key in its key file. A rotation does not cause that, because in every round
 * the file begins with a key that the member has already. */
static void check_key_file(struct exam *x, const struct listed_member *m)
{
    size_t row = remedy_main_start(x, m->id);
    const char *given = started(x, row, START_GIVEN_KEY), *used = m->is_current ? reported(x, m, "keys") : NULL;
    struct finding f = {.level = FINDING_WARNING, .check = CHECK_KEYS_DIFFER, .member = m->id};

    if (used == NULL || strstr(used, given) != NULL || is(started(x, row, START_STATE), START_STOPPED)) {
        return;
    }
    f.problem = say("Member %lld at %s does not use its key file, which has the key %s. It still accepts %s", m->id,
        m->address, given, used);
    f.advice =
        say("If the file is wrong, put the right one back. To replace the cluster's key at once, stop all members, "
            "give each the new file, and start each in this way%z:",
            remedy_place(x, m->id));
    f.command = remedy_restart_with_key(x, m->id);
    findings_add(x->out, f);
}

/* ---- the leader, and members that are down ---- */

/* Returns the reason why a member is down, or NULL if that is not known. */
static const char *why_down(const struct exam *x, const struct listed_member *m)
{
    if (is(reported(x, m, "condition"), "disk full")) {
        return "went offline, because its disk is full";
    }
    if (is(reported(x, m, "condition"), "offline")) {
        return "went offline, because its disk fails or its files were moved";
    }
    return may_have_other_key(x, m) ? "seems to have another key than this member" : NULL;
}

/* Another voter that is not known to be up; if possible, one whose cause is known. */
static struct listed_member silent_voter(const struct exam *x)
{
    struct listed_member found = exam_member_at(x, NO_ROW);

    for (size_t i = 0; i < x->n_members; i++) {
        struct listed_member m = exam_member_at(x, i);
        bool is_better = found.id == 0 || why_down(x, &m) != NULL;

        if (m.is_voter && !m.is_self && !m.is_up && is_better) {
            found = m;
        }
    }
    return found;
}

/* Fills in the finding about a missing leader, with the most specific cause and remedy that are known. */
static void explain_no_leader(const struct exam *x, struct finding *f)
{
    const char *error = text(x, FACTS_STATUS, 0, "last_error");
    struct listed_member silent = silent_voter(x);

    /* A member that ignores the others' messages cannot tell whether they have a leader. */
    if (error != NULL && strstr(error, REPORT_IGNORED) != NULL) {
        f->problem = say("This member knows no leader");
        f->advice = say("It has refused messages from others: %s. " IF_LOST " To see its recent errors:", error, x->db);
        f->command = say("dust status %s", x->db);
        return;
    }
    f->problem = say("The cluster has no leader");
    f->advice =
        say("This member reaches none, and cannot write until a majority of the voters (%u of %u) elects one. " IF_LOST,
            x->voters / 2 + 1, x->voters, x->db);
    if (why_down(x, &silent) != NULL) {
        f->advice = say("%z Member %lld at %s %s. To see the remedy, on its machine:", f->advice, silent.id,
            silent.address, why_down(x, &silent));
        f->command = remedy_doctor(x, silent.id);
    } else if (silent.id != 0) {
        f->advice =
            say("%z Otherwise check the network, and start each member that is not running. For member %lld at %s%z:",
                f->advice, silent.id, silent.address, remedy_restart_place(x, silent.id));
        f->command = remedy_restart(x, silent.id);
    } else {
        f->advice = say("%z An election may be under way. To see who is up:", f->advice);
        f->command = say("dust members %s", x->db);
    }
}

/* Reports that there is no leader, or that this member is cut off from it. */
static void check_leader(struct exam *x)
{
    struct finding f = {.level = FINDING_CRITICAL, .check = CHECK_NO_LEADER};
    struct listed_member silent = silent_voter(x);

    if (exam_has_leader(x)) {
        return;
    }
    if (number(x, FACTS_STATUS, 0, "leader_id") == 0 || why_down(x, &silent) != NULL) {
        explain_no_leader(x, &f);
    } else {
        f.problem = say("This member cannot reach the leader or a majority of the voters");
        f.advice = say("It cannot write. " IF_LOST
                       " Otherwise check that they are running, and that the network works in both directions:",
            x->db);
        f.command = say("dust members %s", x->db);
    }
    findings_add(x->out, f);
}

/* Another member that is listed at this one's address. Its id is 0 if there is none. */
static struct listed_member rival_of(const struct exam *x, const struct listed_member *m)
{
    for (size_t i = 0; i < x->n_members; i++) {
        struct listed_member other = exam_member_at(x, i);

        if (other.id != m->id && is(other.address, m->address)) {
            return other;
        }
    }
    return exam_member_at(x, NO_ROW);
}

/* Reports two members at one address, once for each pair. Only one process can listen there, so the other is gone. */
static void check_shared_address(struct exam *x, const struct listed_member *m)
{
    struct listed_member rival = rival_of(x, m);
    const struct listed_member *present = m->is_up ? m : &rival, *gone = m->is_up ? &rival : m;
    struct finding f = {.level = FINDING_CRITICAL, .check = CHECK_SHARED_ADDRESS};

    if (rival.id <= m->id) {
        return;
    }
    f.problem = say("Members %lld and %lld are both listed at %s", m->id, rival.id, m->address);
    f.advice = say("One has taken the other's place, as when a machine is given the backup of another. So the cluster "
                   "has one machine fewer than it counts.");
    if (m->is_up == rival.is_up) {
        f.advice = say("%z Start one of them at another address, or take the one that stays down out of the cluster "
                       "with `dust remove`. To see which that is:",
            f.advice);
        f.command = say("dust members %s", x->db);
    } else {
        f.member = gone->id;
        f.advice = say("%z Only member %lld answers there. The machine that it came from can join again with an empty "
                       "directory, once member %lld is removed. If member %lld still has its data, start it at another "
                       "address. Otherwise remove it:",
            f.advice, present->id, gone->id, gone->id);
        f.command = say("dust remove %lld %s", gone->id, x->db);
    }
    findings_add(x->out, f);
}

/* Reports a member that is down, with the cause if that is known, and otherwise with the command that starts it. */
static void check_down(struct exam *x, const struct listed_member *m)
{
    unsigned majority = x->voters / 2 + 1;
    struct finding f = {.level = FINDING_WARNING, .check = CHECK_MEMBER_DOWN, .member = m->id};

    /* A member whose address another has taken cannot just be started again. */
    if (!m->is_down || rival_of(x, m).is_up) {
        return;
    }
    f.problem = say("Member %lld at %s is down", m->id, m->address);
    f.advice = say("Voters up: %u of %u, and writes need %u.", x->voters_up, x->voters, majority);
    if (x->voters_up < majority) { /* nobody can be removed */
        f.level = FINDING_CRITICAL;
        f.advice = say("%z " IF_LOST, f.advice, x->db);
    } else {
        f.advice = say("%z If it is lost for good, run `dust remove %lld %s`.", f.advice, m->id, x->db);
    }
    if (why_down(x, m) != NULL) {
        f.problem = say("%z: it %s", f.problem, why_down(x, m));
        f.advice = say("%z To see the remedy, on its machine:", f.advice);
        f.command = remedy_doctor(x, m->id);
    } else {
        f.advice =
            say("%z If it is running, `dust doctor` there says what keeps it away. Otherwise start it%z:", f.advice,
                remedy_restart_place(x, m->id));
        f.command = remedy_restart(x, m->id);
    }
    findings_add(x->out, f);
}

/* ---- voters and versions ---- */

/* Chooses a voter to demote: one that is down, or else the newest that does not lead. */
static long long surplus_voter(const struct exam *x)
{
    long long id = 0;

    for (size_t i = 0; i < x->n_members; i++) {
        struct listed_member m = exam_member_at(x, i);

        if (m.is_voter && m.is_down) {
            return m.id;
        }
        id = m.is_voter && !m.is_leader ? m.id : id;
    }
    return id;
}

static bool is_on_loopback(const struct exam *x)
{
    const char *own = text(x, FACTS_STATUS, 0, "address");
    struct address address;

    return own != NULL && address_parse(own, &address, NULL) == DUST_OK && address_is_loopback(&address);
}

/* Reports a single voter or an even number of them, and advises the shortest way to a better number. */
static void check_voters(struct exam *x)
{
    long long standby = exam_sound_member(x, false, 0);
    struct finding f = {.level = FINDING_ADVICE, .check = CHECK_VOTERS};
    const char *risk;

    if (x->voters == 1) {
        f.problem = say(ONE_VOTER);
        risk = "If its machine fails, the cluster stops. Three voters survive that.";
    } else if (x->voters == 2) {
        f.level = FINDING_WARNING;
        f.problem = say("The cluster has two voters");
        risk = "If either fails, writes stop. Three voters survive that.";
    } else if (x->voters != 0 && x->voters % 2 == 0) {
        f.problem = say("The cluster has an even number of voters, %u", x->voters);
        risk = "They survive no more failures than one fewer would.";
    } else {
        return;
    }
    if (standby == 0 && x->voters > 2 && surplus_voter(x) != 0) {
        f.advice = say("%s Add a member, or make member %lld a spare:", risk, surplus_voter(x));
        f.command = say("dust demote %lld --role spare %s", surplus_voter(x), x->db);
    } else if (standby != 0 && !remedy_awaits_third_machine(x)) {
        f.advice = say("%s Make member %lld a voter:", risk, standby);
        f.command = say("dust promote %lld %s", standby, x->db);
    } else if (is_on_loopback(x)) {
        f.advice = say("%s For members on other machines, first start this one with a key from `dust key`, and with an "
                       "address that they can reach. To try a further member on this machine, with a directory of its "
                       "own for its data:",
            risk);
        f.command = remedy_add_member(x, remedy_main_start(x, x->self));
    } else {
        f.advice = say("%s Add a member, on another machine:", risk);
        f.command = remedy_add_member(x, remedy_main_start(x, x->self));
    }
    findings_add(x->out, f);
}

/* Reports that the members run different versions, and names the one to upgrade first. */
static void check_versions(struct exam *x)
{
    struct listed_member oldest = {.version = NULL};
    const char *newest = NULL;
    struct finding f = {.level = FINDING_WARNING, .check = CHECK_VERSIONS};

    for (size_t i = 0; i < x->n_members; i++) {
        struct listed_member m = exam_member_at(x, i);

        if (m.version != NULL) {
            oldest = oldest.version == NULL || strverscmp(m.version, oldest.version) < 0 ? m : oldest;
            if (newest == NULL || strverscmp(m.version, newest) > 0) {
                newest = m.version;
            }
        }
    }
    if (newest == NULL || is(newest, oldest.version)) {
        return;
    }
    f.member = oldest.id;
    if (strverscmp(oldest.version, PREVIOUS_RELEASE) < 0 && strverscmp(newest, PREVIOUS_RELEASE) > 0) {
        f.problem = say("Member %lld at %s runs dust %s, so the members of %s refuse it", oldest.id, oldest.address,
            oldest.version, newest);
        f.advice = say(UPGRADE_ADVICE ". Install " PREVIOUS_RELEASE " or later on %s, stop the programs that use the "
                                      "database there, and start it again:",
            oldest.address);
    } else {
        f.problem = say("The members run different versions of dust, from %s to %s", oldest.version, newest);
        f.advice = say("Some features work only when all have them. Upgrade one member at a time. Begin with %s: "
                       "install %s there, stop the programs that use the database, and start it again:",
            oldest.address, newest);
    }
    f.command = remedy_restart(x, oldest.id);
    findings_add(x->out, f);
}

void cluster_check(struct exam *x)
{
    const char *keys = usual_keys(x);

    check_wrong_keys(x);
    check_leader(x);
    for (size_t i = 0; i < x->n_members; i++) {
        struct listed_member m = exam_member_at(x, i);

        check_shared_address(x, &m);
        check_down(x, &m);
        check_same_keys(x, &m, keys);
        check_key_file(x, &m);
    }
    check_voters(x);
    check_versions(x);
}
