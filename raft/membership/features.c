/* A cluster is upgraded one member at a time, so a new message or format is used only when all members support it.
 *
 * Each member reports its release (net/release.h) in its join request and in its lease requests. The leader sends the
 * table of all reports with its status heartbeats, and every member keeps it in memory. A follower that knows of more
 * members than the leader does sends its table back. All of this travels in fields that version 0.1.0 ignores.
 *
 *   a member is unknown ──it reports, or a table lists it──▶ known ──a later incarnation reports──▶ known anew
 *
 * Invariant: a feature counts as supported only if every member is known to support it, or if it is in use already.
 *
 * Failure cases
 *   - A member is down when the leader changes: what it last reported still counts.
 *   - All members restart while one is down: that one is unknown until it is started or removed, unless it is in
 *     the file of databases/seen_logs.h.
 *   - The leader runs 0.1.0 and sends no table: it enables no feature. Followers probe each other for their versions.
 *   - The host process runs 0.1.0: its client processes are never told that any page size is supported.
 *   - An older release asks to join a cluster that uses a feature: the leader refuses.
 *   - An older release joins during the very transaction that first changes the page size, or a member is downgraded:
 *     that member logs failed checkpoints and keeps its log until it is upgraded. Nothing is lost. */
#include "raft/membership/features.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/member_records.h"
#include "raft/core/rpc.h"
#include "raft/replication/catalog.h"
#include "raft/replication/log_replay.h"
#include "raft/replication/named_locks.h"
#include "raft/replication/proposer.h"
#include "vfs/format/mark.h"
#include "vfs/store/commit_time.h"

#define PROBE_MS 500u
#define LISTED_MAX 3u /* members that a message names */

struct features {
    struct release_line lines[MAX_MEMBERS]; /* id 0: unused */
    bool leader_knows_less;
    uint64_t probed_ms;
};

struct features *features_new(void)
{
    return calloc(1, sizeof(struct features));
}

/* ---- what is known ---- */

bool features_member_supports(const struct node *n, raft_id id, enum feature feature)
{
    const struct release_line *line = MEMBER_RECORD(n->features->lines, id);

    return id == n->self.id || (line != NULL && (line->release.features & feature) != 0);
}

/* Does the configuration have an address that is neither IPv6 nor IPv4? */
static bool uses_host_names(const struct node *n)
{
    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        const char *address = n->raft.configuration.servers[i].address;

        if (address[0] != '[' && address[strspn(address, "0123456789.:")] != '\0') {
            return true;
        }
    }
    return false;
}

static bool has_name_with_suffix(const struct node *n)
{
    for (unsigned i = 0; i < catalog_size(n); i++) {
        const char *name = catalog_at(n, i)->listing.name;

        if (database_name_has_suffix(name, strlen(name))) {
            return true;
        }
    }
    return false;
}

/* A new member may have to apply the whole log, with the names that databases no longer have. */
static bool log_has_name_with_suffix(const struct node *n)
{
    for (raft_index i = inside_offset(&n->raft) + 1; i <= inside_last_index(&n->raft); i++) {
        struct envelope v;

        if (log_replay_envelope(n, i, &v) && envelope_gives_name_with_suffix(&v)) {
            return true;
        }
    }
    return false;
}

bool features_all(const struct node *n, enum feature feature)
{
    const struct raft_configuration *conf = &n->raft.configuration;

    for (unsigned i = 0; i < conf->n; i++) {
        if (!features_member_supports(n, conf->servers[i].id, feature)) {
            return feature == FEATURE_HOST_NAMES && uses_host_names(n);
        }
    }
    return true;
}

bool features_known_to_lack(const struct node *n, enum feature feature)
{
    const struct raft_configuration *conf = &n->raft.configuration;

    for (unsigned i = 0; i < conf->n; i++) {
        if (!features_member_supports(n, conf->servers[i].id, feature) &&
            MEMBER_RECORD(n->features->lines, conf->servers[i].id) != NULL) {
            return true;
        }
    }
    return false;
}

bool features_member_has(const struct node *n, raft_id id, enum feature feature)
{
    const struct release_line *line = MEMBER_RECORD(n->features->lines, id);

    return line != NULL && (line->release.features & feature) != 0 &&
           STARTS_OF(line->incarnation) >= STARTS_OF(starts_known(&n->starts, id));
}

bool features_member_lacks(const struct node *n, raft_id id, enum feature feature)
{
    return MEMBER_RECORD(n->features->lines, id) != NULL && !features_member_supports(n, id, feature);
}

void features_version(const struct node *n, raft_id id, char out[RELEASE_TEXT_MAX])
{
    const struct release_line *line = MEMBER_RECORD(n->features->lines, id);

    out[0] = '\0';
    if (id == n->self.id) {
        release_text(release_own(), out);
    } else if (line != NULL) {
        release_text(line->release, out);
    }
}

/* Words the refusal of a feature, and names the first few members that are not known to support it. */
void features_explain(const struct node *n, enum feature feature, const char *what, char *text, size_t size)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    char list[LISTED_MAX * 64] = "", version[RELEASE_TEXT_MAX];
    unsigned lacking = 0;

    for (unsigned i = 0; i < conf->n; i++) {
        raft_id id = conf->servers[i].id;
        size_t used = strlen(list);

        if (!features_member_supports(n, id, feature) && lacking++ < LISTED_MAX) {
            features_version(n, id, version);
            snprintf(list + used, sizeof list - used, "%smember %llu %s%s", used != 0 ? ", " : "",
                (unsigned long long)id, version[0] != '\0' ? "runs " : "has not reported its version", version);
        }
    }
    snprintf(text, size,
        "%s needs every member to be upgraded, but %s%s. Upgrade and start those members, or remove them; dust_members "
        "shows each member's version",
        what, list, lacking > LISTED_MAX ? ", and more" : "");
}

/* Does the database's header still give the page size that the member stores its pages in? */
static bool has_own_page_size(struct node *n)
{
    struct database *db = n->db;
    uint8_t header[HEADER_SIZE];
    struct snap snap = {0};
    struct err e;
    uint32_t slot;
    bool same_size;
    int rv;

    if (store_slot_take(db->store, &slot, &e) != DUST_OK) {
        return false;
    }
    store_pin(db->store, slot, &snap);
    rv = store_read(db->store, &snap, 1, 0, sizeof header, header, database_read_base, db);
    same_size = rv == DUST_OK ? header_page_size(header) == db->page_size
                              : rv != -SQLITE_IOERR_NOMEM; /* an unreadable page is the snapshot transfer's concern */
    store_unpin(db->store, &snap);
    store_slot_give(db->store, slot);
    return same_size;
}

/* Refuses a joining process whose release lacks a feature that the cluster uses already. */
bool features_allow_joiner(struct node *n, struct release joiner, const char **why)
{
    if ((joiner.features & FEATURE_ANY_PAGE_SIZE) == 0 && !has_own_page_size(n)) {
        *why = "this cluster's database has changed its page size, which this version of dust does not support: "
               "upgrade dust and join again";
        return false;
    }
    if ((joiner.features & FEATURE_HOST_NAMES) == 0 && uses_host_names(n)) {
        *why = "this cluster's members have host names, which this version of dust does not support: upgrade dust and "
               "join again";
        return false;
    }
    if ((joiner.features & FEATURE_DATABASES) == 0 && proposer_uses_catalog(n)) {
        *why = "this cluster has several databases, which this version of dust does not support: upgrade dust and join "
               "again";
        return false;
    }
    if ((joiner.features & FEATURE_RENAMES) == 0 && proposer_uses_renames(n)) {
        *why = "this cluster has renamed a database, which this version of dust does not support: upgrade dust and "
               "join again";
        return false;
    }
    if ((joiner.features & FEATURE_ANY_NAMES) == 0 && (has_name_with_suffix(n) || log_has_name_with_suffix(n))) {
        *why = "this cluster has or had a database whose name this version of dust does not allow: upgrade dust and "
               "join again";
        return false;
    }
    if ((joiner.features & FEATURE_NAMED_LOCKS) == 0 && named_locks_in_use(n)) {
        *why =
            "this cluster uses named locks, which this version of dust does not support: upgrade dust and join again";
        return false;
    }
    if ((joiner.features & FEATURE_PAUSE) == 0 && named_locks_have_pause(n)) {
        *why = "this cluster's program is paused, which this version of dust does not support: upgrade dust and join "
               "again";
        return false;
    }
    return true;
}

/* Turns the recording of commit times on or off, by the members' releases. Older releases can read a log with commit
 * times, so they may join at any time, and the times then stop. While a member's release is not known, nothing
 * changes. */
static void update_commit_times(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    bool on = features_all(n, FEATURE_COMMIT_TIMES) || commit_time_enabled(n->db->store);

    for (unsigned i = 0; on && i < conf->n; i++) {
        on = features_member_supports(n, conf->servers[i].id, FEATURE_COMMIT_TIMES) ||
             MEMBER_RECORD(n->features->lines, conf->servers[i].id) == NULL;
    }
    commit_time_enable(n->db->store, on);
}

bool features_update(struct node *n)
{
    bool all = features_all(n, FEATURE_ANY_PAGE_SIZE);

    update_commit_times(n);
    if (all != store_any_page_size(n->db->store)) {
        store_set_any_page_size(n->db->store, all);
    }
    return all;
}

/* ---- how it becomes known ---- */

void features_reported(struct node *n, raft_id id, uint64_t incarnation, struct release release)
{
    struct release_line *line = MEMBER_RECORD(n->features->lines, id);

    if (id == n->self.id || !node_knows(n, id)) {
        return;
    }
    if (line == NULL) {
        line = VACANT_RECORD(n, n->features->lines);
    }
    if (line != NULL) {
        *line = (struct release_line){.id = id, .incarnation = incarnation, .release = release};
    }
}

uint32_t features_table(const struct node *n, uint8_t *out)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    struct release_line own = {.id = n->self.id, .incarnation = n->boot, .release = release_own()};
    uint32_t len = 0;

    for (unsigned i = 0; i < conf->n && i < MAX_MEMBERS; i++) {
        const struct release_line *line =
            conf->servers[i].id == own.id ? &own : MEMBER_RECORD(n->features->lines, conf->servers[i].id);

        if (line != NULL) {
            release_line_put(line, out + len);
            len += RELEASE_LINE_SIZE;
        }
    }
    return len;
}

void features_merge(struct node *n, const uint8_t *table, uint32_t len)
{
    for (uint32_t at = 0; len - at >= RELEASE_LINE_SIZE; at += RELEASE_LINE_SIZE) {
        struct release_line theirs = release_line_get(table + at);
        const struct release_line *ours = MEMBER_RECORD(n->features->lines, theirs.id);

        if (ours == NULL || STARTS_OF(theirs.incarnation) > STARTS_OF(ours->incarnation)) {
            features_reported(n, theirs.id, theirs.incarnation, theirs.release);
        }
    }
}

/* Ask the other followers whose present incarnation is not known here. */
static void probe(struct node *n, raft_id leader)
{
    const struct raft_configuration *conf = &n->raft.configuration;

    n->features->probed_ms = node_now(n);
    for (unsigned i = 0; i < conf->n; i++) {
        const struct raft_server *s = &conf->servers[i];
        const struct release_line *line = MEMBER_RECORD(n->features->lines, s->id);

        if (s->id != n->self.id && s->id != leader &&
            (line == NULL || STARTS_OF(line->incarnation) < STARTS_OF(starts_known(&n->starts, s->id)))) {
            rpc_send(n, node_address(n, s), s->id, release_probe_encode(RPC_FETCH, release_own()));
        }
    }
}

void features_heartbeat(struct node *n, const struct wire_head *from, const struct lease_state *state)
{
    uint8_t table[FEATURES_TABLE_SIZE];

    features_merge(n, state->releases, state->releases_len);
    n->features->leader_knows_less = state->releases_len != 0 && features_table(n, table) > state->releases_len;

    /* A leader without a table runs 0.1.0, so the followers have to ask each other. */
    if (state->releases_len == 0) {
        features_reported(n, from->from, from->boot, (struct release){0});
        if (node_now(n) - n->features->probed_ms >= PROBE_MS) {
            probe(n, from->from);
        }
    }
}

bool features_leader_knows_less(const struct node *n)
{
    return n->features->leader_knows_less;
}

bool features_probe_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct release release;

    if (!release_probe_decode(note, &release)) {
        return false;
    }
    features_reported(n, from->from, from->boot, release);
    if (note->kind == RPC_FETCH) {
        rpc_send(n, from->address, from->from, release_probe_encode(RPC_FETCH_REPLY, release_own()));
    }
    return true;
}
