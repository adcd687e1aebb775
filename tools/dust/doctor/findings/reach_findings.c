#include "tools/dust/doctor/findings/reach_findings.h"

#include <stdio.h>

#include "raft/net/roster.h"
#include "raft/util/address_input.h"
#include "tools/dust/common/shell_word.h"
#include "tools/dust/doctor/findings/remedy.h"

#define UNHEARD_MS 3000 /* longer than a new connection takes */
#define JOIN_FLAG " --join "

/* ---- closed paths ---- */

static long long unheard_by(const struct exam *x, const struct listed_member *m)
{
    bool has_lasted = number(x, FACTS_REPORTS, m->report, "unheard_ms") >= UNHEARD_MS;

    return m->is_voter && m->is_up && m->is_current && has_lasted ? number(x, FACTS_REPORTS, m->report, "unheard") : 0;
}

/* Reports two voters that are up, but cannot reach each other. Each pair is reported once. */
static void check_path(struct exam *x, const struct listed_member *m)
{
    struct listed_member other = exam_member(x, unheard_by(x, m));
    bool was_reported = other.id < m->id && unheard_by(x, &other) == m->id;

    if (!other.is_voter || !other.is_up || was_reported) {
        return;
    }
    findings_add(x->out,
        (struct finding){FINDING_WARNING, CHECK_VOTERS_UNREACHABLE, m->id,
            say("The voters %lld at %s and %lld at %s cannot reach each other", m->id, m->address, other.id,
                other.address),
            say("Both reach the leader. But if that fails, they may be unable to elect another, and nothing would take "
                "over. Open these two ports to each other in the firewall or the VPN. To check:"),
            say("dust sql 'SELECT id, unheard FROM dust_reports' %s", x->db)});
}

/* ---- a lost disk ---- */

/* Decides whether an address of --join may be another member's. A name is not looked up, so it may stand for any member
 * but the one that advertises it. */
static bool may_lead_to_other(const struct exam *x, const struct listed_member *m, const struct address *listed)
{
    for (size_t i = 0; i < x->n_members && !is(m->address, listed->text); i++) {
        struct listed_member other = exam_member_at(x, i);

        if (other.id != m->id &&
            (is(other.address, listed->text) || listed->is_name || address_is_name(other.address))) {
            return true;
        }
    }
    return false;
}

/* Decides whether a member's --join may name another member. `words` are those of a start record. A list that cannot be
 * read gets the benefit of the doubt. */
static bool lists_other_member(const struct exam *x, const struct listed_member *m, const char *words)
{
    const char *flag = strstr(words, JOIN_FLAG);
    struct address listed[ROSTER_MAX];
    char list[ROSTER_MAX * ADDRESS_TEXT_MAX], *next_flag;
    unsigned n = 0;

    if (flag == NULL) {
        return false;
    }
    snprintf(list, sizeof list, "%s", flag + strlen(JOIN_FLAG));
    next_flag = strstr(list, " --");
    if (next_flag != NULL) {
        *next_flag = '\0';
    }
    if (address_read_list(list, listed, ROSTER_MAX, &n, NULL) != DUST_OK) {
        return true;
    }
    for (unsigned i = 0; i < n; i++) {
        if (may_lead_to_other(x, m, &listed[i])) {
            return true;
        }
    }
    return false;
}

static char *command_with_all_members(const struct exam *x, size_t row)
{
    char *addresses = NULL, *command;

    for (size_t i = 0; i < x->n_members; i++) {
        addresses = say("%z%s%s", addresses, i != 0 ? "," : "", exam_member_at(x, i).address);
    }
    command = addresses != NULL ? remedy_start_with_join(x, row, addresses) : NULL;
    sqlite3_free(addresses);
    return command;
}

/* Reports a voter that would not find its cluster again if it were started on an empty disk. */
static void check_rejoin(struct exam *x, const struct listed_member *m)
{
    size_t row = remedy_main_start(x, m->id);
    const char *join = started(x, row, START_JOIN_FLAGS), *config = started(x, row, START_CONFIG);
    bool begins_cluster =
        strstr(join, JOIN_FLAG) == NULL || is(strstr(join, " --bootstrap-expect"), " --bootstrap-expect 1");
    struct finding f = {.level = FINDING_ADVICE, .check = CHECK_CANNOT_REJOIN, .member = m->id};

    /* Without an address, a start on an empty disk fails and says why. */
    if (!m->is_voter || !m->is_current || started(x, row, START_ADDRESS_FLAGS)[0] == '\0' ||
        lists_other_member(x, m, join)) {
        return;
    }
    f.problem = say("After losing its disk, member %lld at %s would %s", m->id, m->address,
        begins_cluster ? "begin a second cluster" : "find no member to join");
    if (config[0] != '\0' && strchr(config, '/') == NULL) {
        f.advice = say("Its --join names no other member. To add them, without a restart, on its machine:");
        f.command = say("%sdust setup %z", started(x, row, START_UNIT)[0] != '\0' ? "sudo " : "", shell_word(config));
    } else {
        f.advice = say("It has no --join that names another member. At its next restart, start it in this way%z:",
            remedy_place(x, m->id));
        f.command = command_with_all_members(x, row);
    }
    findings_add(x->out, f);
}

void reach_check(struct exam *x)
{
    for (size_t i = 0; i < x->n_members && x->n_members > 1; i++) {
        struct listed_member m = exam_member_at(x, i);

        check_path(x, &m);
        check_rejoin(x, &m);
    }
}
