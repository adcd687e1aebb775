/* A release runs beside the previous one. So a new message or format waits until its receivers have this release, and an older
 * member is refused.
 *
 * Each member reports its release (net/release.h) in its join request and in its lease requests. The leader sends the
 * table of all reports with its status heartbeats, and every member keeps it on disk (databases/seen_logs.h). A follower that
 * knows of more members than the leader does sends its table back.
 *
 *   a member is unknown ──it reports, or a table lists it──▶ known ──a later incarnation reports──▶ known anew
 *
 * Invariant: a refusal holds only for the incarnation that has reported the old release. A member that comes back upgraded is heard.
 *
 * Failure cases
 *   - A member is down: what it last reported still counts.
 *   - A member is too old: its messages are dropped, so it counts as down. It can vote until its first report, because Raft's own
 *     messages carry no release.
 *   - The leader is too old: this member has no leader until a majority is upgraded. The older members go on without it. */
#include "raft/membership/versions.h"

#include <stdlib.h>

#include "raft/core/member_records.h"
#include "vfs/util/version_number.h"

#define TOO_OLD                                                                                                        \
    "runs dust %s, but " DUST_VERSION_TEXT " works only beside " PREVIOUS_RELEASE " or later. " UPGRADE_ADVICE

struct record {
    raft_id id; /* 0: unused */
    uint64_t incarnation;
    struct release release;
    bool is_refusal_logged;
};

struct versions {
    struct record records[MAX_MEMBERS];
    uint32_t oldest_admitted;
    bool has_news, leader_knows_less;
};

struct versions *versions_new(void)
{
    struct versions *v = calloc(1, sizeof *v);

    if (v != NULL) {
        v->oldest_admitted = version_number(PREVIOUS_RELEASE);
    }
    return v;
}

/* ---- what is known ---- */

bool versions_member_has(const struct node *n, raft_id id, const char *version)
{
    const struct record *record = MEMBER_RECORD(n->versions->records, id);

    return id == n->self.id || (record != NULL && record->release.version >= version_number(version));
}

bool versions_member_is_known(const struct node *n, raft_id id)
{
    return id == n->self.id || MEMBER_RECORD(n->versions->records, id) != NULL;
}

void versions_text(const struct node *n, raft_id id, char out[RELEASE_TEXT_MAX])
{
    const struct record *record = MEMBER_RECORD(n->versions->records, id);

    out[0] = '\0';
    if (id == n->self.id) {
        release_text(release_own(), out);
    } else if (record != NULL) {
        release_text(record->release, out);
    }
}

/* ---- refusing old releases ---- */

static bool is_refused(const struct node *n, const struct record *record, uint64_t incarnation)
{
    return record != NULL && record->incarnation == incarnation &&
           record->release.version < n->versions->oldest_admitted;
}

int versions_check_member(const struct node *n, raft_id id, uint64_t incarnation, struct err *e)
{
    const struct record *record = MEMBER_RECORD(n->versions->records, id);
    char version[RELEASE_TEXT_MAX];

    if (!is_refused(n, record, incarnation)) {
        return DUST_OK;
    }
    return err_set(e, DUST_VERSION, "member %llu is refused: it " TOO_OLD, (unsigned long long)id,
        release_text(record->release, version));
}

bool versions_admit(struct node *n, const struct wire_head *from)
{
    struct record *record = MEMBER_RECORD(n->versions->records, from->from);
    struct err e;

    if (!is_refused(n, record, from->boot)) {
        return true;
    }
    if (!record->is_refusal_logged) {
        record->is_refusal_logged = true;
        (void)versions_check_member(n, from->from, from->boot, &e);
        report_err(&n->db->report, &e);
    }
    return false;
}

int versions_check_joiner(const char *address, struct release release, struct err *e)
{
    char version[RELEASE_TEXT_MAX];

    if (release.version >= version_number(PREVIOUS_RELEASE)) {
        return DUST_OK;
    }
    return err_set(
        e, DUST_VERSION, "the process at %s may not join: it " TOO_OLD, address, release_text(release, version));
}

/* ---- how it becomes known ---- */

void versions_reported(struct node *n, raft_id id, uint64_t incarnation, struct release release)
{
    struct record *record = MEMBER_RECORD(n->versions->records, id);

    if (id == n->self.id || !node_knows(n, id) || (record != NULL && record->incarnation == incarnation)) {
        return;
    }
    if (record == NULL) {
        record = VACANT_RECORD(n, n->versions->records);
    }
    if (record != NULL) {
        *record = (struct record){.id = id, .incarnation = incarnation, .release = release};
        n->versions->has_news = true;
    }
}

uint32_t versions_table(const struct node *n, uint8_t *out)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    const struct record own = {.id = n->self.id, .incarnation = n->boot, .release = release_own()};
    uint32_t len = 0;

    for (unsigned i = 0; i < conf->n && i < MAX_MEMBERS; i++) {
        raft_id id = conf->servers[i].id;
        const struct record *record = id == own.id ? &own : MEMBER_RECORD(n->versions->records, id);

        if (record != NULL) {
            release_line_put(&(struct release_line){id, record->incarnation, record->release}, out + len);
            len += RELEASE_LINE_SIZE;
        }
    }
    return len;
}

void versions_merge(struct node *n, const uint8_t *table, uint32_t len)
{
    for (uint32_t at = 0; len - at >= RELEASE_LINE_SIZE; at += RELEASE_LINE_SIZE) {
        struct release_line theirs = release_line_get(table + at);
        const struct record *ours = MEMBER_RECORD(n->versions->records, theirs.id);

        if (ours == NULL || STARTS_OF(theirs.incarnation) > STARTS_OF(ours->incarnation)) {
            versions_reported(n, theirs.id, theirs.incarnation, theirs.release);
        }
    }
}

bool versions_take_news(struct node *n)
{
    bool has_news = n->versions->has_news;

    n->versions->has_news = false;
    return has_news;
}

void versions_heartbeat(struct node *n, const struct wire_head *from, const struct lease_state *state)
{
    uint8_t table[VERSIONS_TABLE_SIZE];

    if (state->releases_len == 0) { /* the leader runs 0.1.0, which reports nothing */
        versions_reported(n, from->from, from->boot, (struct release){0});
        return;
    }
    versions_merge(n, state->releases, state->releases_len);
    n->versions->leader_knows_less = versions_table(n, table) > state->releases_len;
}

bool versions_leader_knows_less(const struct node *n)
{
    return n->versions->leader_knows_less;
}
