/* POST /leader, /remove, /snapshot and /reap. Any member serves them, because dust passes a change on to the leader. */
#include "raft/util/member_name.h"
#include "tools/dust/http/cluster/cluster.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/http/cluster/cluster_view.h"
#include "tools/dust/http/core/params.h"
#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/sql/session.h"
#include "tools/dust/http/util/json_input.h"
#include "vfs/util/clock.h"

#define BODY_MAX 1024
#define BODY_DEPTH 4
#define CONFIRM_MS 2000
#define LEADER_WAIT_MS 30000
#define POLL_US 10000

/* The body as a JSON object, or NULL if it is anything else. `problem` is empty unless it is not JSON. */
static struct json_value *parse_body(struct http_request *r, char problem[JSON_PROBLEM_MAX])
{
    struct json_limits limits = {.depth = BODY_DEPTH, .objects = BODY_MAX};
    const char *text = r->body.size <= BODY_MAX ? spool_bytes(&r->body) : NULL;
    struct json_value *body = NULL;

    problem[0] = '\0';
    if (text != NULL && json_input_parse(text, r->body.size, limits, &body, problem) == JSON_GOOD &&
        !json_is(body, JSON_OBJECT)) {
        free(body);
        body = NULL;
    }
    return body;
}

static void refuse_body(struct http_request *r, const char *expected, const char *problem)
{
    reply_error(r, 400, "expected %s%s%s", expected, problem[0] != '\0' ? ": " : "", problem);
}

/* NULL if the body has none, or if it is null. */
static const struct json_value *id_in(const struct json_value *body)
{
    const struct json_value *id = json_member(body, "id");

    return json_is(id, JSON_NULL) ? NULL : id;
}

/* The id of the only member with this address or host, or 0. */
static int64_t id_at(const struct view *v, const char *text)
{
    struct member_search search;

    if (!member_search_begin(&search, text)) {
        return 0;
    }
    for (size_t i = 0; i < json_object_array_length(v->members); i++) {
        const json_object *member = json_object_array_get_idx(v->members, i);

        member_search_consider(&search, (uint64_t)field_int(member, "id"), field_text(member, "address"));
    }
    return member_search_end(&search, NULL) == DUST_OK ? (int64_t)search.id : 0;
}

/* The member with this id, address or host. If there is none, it replies with 404 and returns NULL. */
static const json_object *named_member(struct http_request *r, const struct view *v, const struct json_value *id)
{
    int64_t found = id_at(v, id->text);

    for (size_t i = 0; i < json_object_array_length(v->members); i++) {
        const json_object *member = json_object_array_get_idx(v->members, i);
        bool is_named = field_is(member, "id", id->text) || field_int(member, "id") == found;

        if (is_named && strlen(id->text) == id->size) {
            return member;
        }
    }
    reply_error(r, 404, "no member has this id, or is the only one at this address: /nodes?nonvoters lists the ids");
    return NULL;
}

/* Makes sure that there is a leader, because a change would wait a long time for one, and then reads the members.
 * Replies if it returns false. */
static bool read_with_leader(struct http_request *r, struct view *v)
{
    char why[HTTP_ERROR_MAX];

    if (!r->server->options.ready(r->server->path, CONFIRM_MS, why)) {
        reply_error(r, 503, "leader not found: this member is not ready: %s", why);
        return false;
    }
    return view_read(r, VIEW_MEMBERS, v);
}

/* Runs a query of one row, whose parameter, if it has one, is `id`. Replies if it returns false. */
static bool call(struct http_request *r, const char *sql, int64_t id)
{
    struct session *s = session_take(r, SESSION_ADMIN, LEVEL_STALE);
    sqlite3_stmt *stmt = NULL;
    int rc;

    if (s == NULL) {
        return false;
    }
    rc = sqlite3_prepare_v2(session_db(s), sql, -1, &stmt, NULL);
    if (rc == SQLITE_OK && sqlite3_bind_parameter_count(stmt) != 0) {
        rc = sqlite3_bind_int64(stmt, 1, id);
    }
    if (rc == SQLITE_OK) {
        rc = sqlite3_step(stmt);
    }
    if (rc != SQLITE_ROW) {
        reply_error(r, (rc & 0xff) == SQLITE_BUSY ? 503 : 500, "%s", sqlite3_errmsg(session_db(s)));
    }
    sqlite3_finalize(stmt);
    session_give(s);
    return rc == SQLITE_ROW;
}

/* ---- POST /leader ---- */

/* The voter that is up and least behind, other than the leader. Replies if it returns NULL. */
static const json_object *best_successor(struct http_request *r, const struct view *v)
{
    const json_object *best = NULL;

    for (size_t i = 0; i < json_object_array_length(v->members); i++) {
        const json_object *m = json_object_array_get_idx(v->members, i);

        if (field_is(m, "role", "voter") && field_is(m, "state", "up") && field_int(m, "is_leader") == 0 &&
            (best == NULL || field_int(m, "match_index") > field_int(best, "match_index") ||
                (field_int(m, "match_index") == field_int(best, "match_index") &&
                    field_int(m, "last_contact_ms") < field_int(best, "last_contact_ms")))) {
            best = m;
        }
    }
    if (best == NULL) {
        reply_error(r, 500, "no other voter is up to take over as leader");
    }
    return best;
}

/* Replies after a leadership transfer. With `wait`, it first waits until this member has heard from the new leader. */
static void reply_transferred(struct http_request *r, int64_t id)
{
    uint64_t until = clock_ms() + param_ms(r, "timeout", LEADER_WAIT_MS);
    struct view v;

    while (param_flag(r, "wait")) {
        int64_t leader;

        if (!view_read(r, VIEW_STATUS, &v)) {
            return;
        }
        leader = field_int(v.status, "leader_id");
        view_free(&v);
        if (leader == id) {
            break;
        }
        if (clock_ms() >= until || r->server->stopping) {
            reply_error(r, 503, "member %lld is not known as the leader yet: check GET /leader", (long long)id);
            return;
        }
        usleep(POLL_US);
    }
    reply_empty(r, 200);
}

static void transfer_to(struct http_request *r, const json_object *member)
{
    int64_t id = field_int(member, "id");

    if (field_is(member, "state", "down")) {
        reply_error(r, 503, "member %lld is down: start it, or choose another voter", (long long)id);
    } else if (call(r, "SELECT dust_transfer(?)", id)) {
        reply_transferred(r, id);
    }
}

/* Answers POST /leader: moves the leadership to the member that the body names, or else to the best successor. */
void cluster_transfer(struct http_request *r)
{
    const char *type = request_header(r, "Content-Type");
    bool must_be_json = type != NULL && strcmp(type, "application/json") == 0 && r->body.size != 0;
    char problem[JSON_PROBLEM_MAX];
    struct json_value *body = parse_body(r, problem);
    const struct json_value *id = id_in(body);
    struct view v;

    /* A body that is not a JSON object counts as none, unless the client has declared it as JSON. */
    if ((body == NULL && must_be_json) || (id != NULL && !json_is(id, JSON_STRING))) {
        refuse_body(r, "no body, or one such as {\"id\":\"2\"}", problem);
    } else if (read_with_leader(r, &v)) {
        const json_object *member = id == NULL || id->text[0] == '\0' ? best_successor(r, &v) : named_member(r, &v, id);

        if (member != NULL) {
            transfer_to(r, member);
        }
        view_free(&v);
    }
    free(body);
}

/* ---- the others ---- */

/* Answers /remove: takes the member that the body names out of the cluster. */
void cluster_remove(struct http_request *r)
{
    char problem[JSON_PROBLEM_MAX];
    struct json_value *body = parse_body(r, problem);
    const struct json_value *id = id_in(body);
    struct view v;

    if (!json_is(id, JSON_STRING) || body->size != 1) {
        refuse_body(r, "a body such as {\"id\":\"2\"}, with no other key", problem);
    } else if (read_with_leader(r, &v)) {
        const json_object *member = named_member(r, &v, id);

        if (member != NULL && call(r, "SELECT dust_remove(?)", field_int(member, "id"))) {
            reply_empty(r, 200);
        }
        view_free(&v);
    }
    free(body);
}

/* The database file is dust's snapshot, so this is a checkpoint. Those also run by themselves, a second after a write.
 * "Nothing is new" therefore means since the last request, or the reply would depend on that timer. */
void cluster_snapshot(struct http_request *r)
{
    static _Atomic int64_t last_index;
    struct view v;
    int64_t index;

    if (!view_read(r, VIEW_STATUS, &v)) {
        return;
    }
    index = field_int(v.status, "index");
    view_free(&v);
    if (call(r, "SELECT dust_checkpoint()", 0)) {
        reply_empty(r, atomic_exchange(&last_index, index) != index ? 200 : 204);
    }
}

/* dust keeps no old snapshots and no WAL files, so there is never anything to reap. */
void cluster_reap(struct http_request *r)
{
    json_object *result = json_object_new_object();

    put_int(result, "snapshots_reaped", 0);
    put_int(result, "wals_checkpointed", 0);
    reply_json(r, 200, result);
}
