/* /nodes, GET /leader and /readyz, and the members' URLs. */
#include "tools/dust/http/cluster/cluster.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/common/statement.h"
#include "tools/dust/http/cluster/cluster_view.h"
#include "tools/dust/http/core/params.h"
#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/sql/session.h"
#include "tools/dust/http/util/endpoint.h"
#include "vfs/util/clock.h"

#define STARTUP_S 5       /* for so long after the server's start, URLs may still be on their way */
#define URL_WAIT_MS 500   /* for those */
#define LIST_WAIT_MS 5000 /* for a member that is stalled by its disk */
#define POLL_US 20000
#define READY_MS 2000
#define READY_SYNC_MS 30000
#define READY_SLICE_MS 1000 /* of a long wait, so that the server can stop */
#define READY_LEAST_MS 200

/* ---- the members' URLs ---- */

/* Publishes this server's URL to the other members, or an empty one while it is stopping. */
void cluster_announce(struct server *server)
{
    static bool complained;
    char error[HTTP_ERROR_MAX];
    struct session *s = session_take_for_server(&server->first, SESSION_ADMIN, LEVEL_STALE, error);
    sqlite3_stmt *stmt = NULL;
    bool done;

    if (s == NULL) {
        return;
    }
    done = statement_start(session_db(s), "SELECT dust_advertise_http(?)", server->stopping ? "" : server->url,
               &stmt) == SQLITE_ROW;

    /* This runs every second, so only the first failure in a row is logged. */
    if (!done && !complained && !server->stopping) {
        server_log(server, "cannot tell the other members the address %s: %s", server->url, session_error(s));
    }
    complained = !done;
    sqlite3_finalize(stmt);
    session_give(s);
}

/* Looks up the URL of the leader's HTTP server, if the leader is another member. */
bool cluster_leader_url(struct server *server, char out[SERVER_URL_MAX])
{
    static const char sql[] = "SELECT http FROM temp.dust_members WHERE is_leader AND NOT is_self";
    char error[HTTP_ERROR_MAX];
    struct session *s = session_take_for_server(&server->first, SESSION_OWN, LEVEL_STALE, error);
    sqlite3_stmt *stmt = NULL;
    bool has_row = s != NULL && statement_start(session_db(s), sql, NULL, &stmt) == SQLITE_ROW;

    snprintf(out, SERVER_URL_MAX, "%s", has_row ? column_text(stmt, 0) : "");
    sqlite3_finalize(stmt);
    session_give(s);
    return out[0] != '\0';
}

/* ---- /nodes and /leader ---- */

/* Decides whether a member that is not down has yet to announce its URL. */
static bool awaits_url(const struct view *v)
{
    for (size_t i = 0; i < json_object_array_length(v->members); i++) {
        const json_object *member = json_object_array_get_idx(v->members, i);

        if (field_is(member, "http", "") && !field_is(member, "state", "down")) {
            return true;
        }
    }
    return false;
}

/* Reads the members, and waits briefly if the list is incomplete, because clients keep the one that they get when they
 * connect. Returns false after a reply. */
static bool read_members(struct http_request *r, struct view *v)
{
    bool is_new = time(NULL) - r->server->started.tv_sec < STARTUP_S;
    uint64_t began_ms = clock_ms(), listed_ms = began_ms;

    while (view_read(r, VIEW_MEMBERS, v)) {
        bool is_empty = json_object_array_length(v->members) == 0;
        uint64_t now_ms = clock_ms();
        bool waits;

        /* A stalled member lists nobody for a while, but a failed one will not recover. URLs are awaited only just
         * after the start. */
        if (is_empty) {
            listed_ms = now_ms;
            waits = field_is(v->status, "failure", "") && now_ms - began_ms < LIST_WAIT_MS;
        } else {
            waits = is_new && awaits_url(v) && now_ms - listed_ms < URL_WAIT_MS;
        }
        if (!waits || r->server->stopping) {
            return true;
        }
        view_free(v);
        usleep(POLL_US);
    }
    return false;
}

static const char *why_no_members(const struct view *v)
{
    if (!field_is(v->status, "failure", "")) {
        return field_text(v->status, "failure");
    }
    if (!field_is(v->status, "slow", "")) {
        return field_text(v->status, "slow");
    }
    return "this member is not running";
}

static void put_seconds(json_object *object, const char *key, int64_t ms)
{
    char text[32];

    snprintf(text, sizeof text, "%g", (double)ms / 1000);
    put(object, key, json_object_new_double_s((double)ms / 1000, text));
}

/* Sets a node's "api_addr", with the database's name in percent-encoding after it. A client that asked under a
 * database's name must stay with that database when it uses these URLs. */
static void put_url(json_object *node, const char *url, const char *database)
{
    char text[SERVER_URL_MAX + 3 * DATABASE_NAME_MAX + 2];

    endpoint_of_database(url, database, text, sizeof text);
    put_text(node, "api_addr", text);
}

/* Describes a member as one of rqlite's nodes. Clients send requests to every node that is `reachable`, so a member
 * without a URL is not. */
static json_object *node_of(const struct http_request *r, const json_object *member)
{
    const char *url = field_int(member, "is_self") != 0 ? r->server->url : field_text(member, "http");
    bool up = field_is(member, "state", "up"), reachable = up && url[0] != '\0';
    json_object *node = json_object_new_object();

    put_text(node, "id", field_text(member, "id"));
    if (reachable) {
        put_url(node, url, r->database);
    }
    put_text(node, "addr", field_text(member, "address"));
    if (reachable) {
        put_text(node, "version", RQLITE_VERSION);
    }
    put_bool(node, "voter", field_is(member, "role", "voter"));
    put_bool(node, "reachable", reachable);
    put_bool(node, "leader", up && field_int(member, "is_leader") != 0);
    if (reachable) {
        put_seconds(node, "time", field_int(member, "last_contact_ms"));
        put_duration(node, "time_s", field_int(member, "last_contact_ms"));
    } else {
        put_text(node, "error",
            up ? "the member is up, but has announced no HTTP address: start it with `dust serve --http`"
               : "the member has not been heard from lately");
    }
    return node;
}

static int compare_ids(const void *a, const void *b)
{
    return strcmp(field_text(*(json_object *const *)a, "id"), field_text(*(json_object *const *)b, "id"));
}

/* Answers GET /nodes with the voters or, if asked, with all members. */
void cluster_nodes(struct http_request *r)
{
    const char *version = param_text(r, "ver");
    bool as_list = version != NULL && strcmp(version, "2") == 0, all = param_flag(r, "nonvoters");
    json_object *result, *list;
    struct view v;

    if (!read_members(r, &v)) {
        return;
    }
    if (json_object_array_length(v.members) == 0) {
        reply_error(r, 503, "cannot list the members here, so ask another server: %s", why_no_members(&v));
        view_free(&v);
        return;
    }
    result = json_object_new_object();

    /* Version 2 of the answer has an array of nodes. The first has an object with a key for each id. */
    list = as_list ? put(result, "nodes", json_object_new_array()) : NULL;
    json_object_array_sort(v.members, compare_ids);
    for (size_t i = 0; i < json_object_array_length(v.members); i++) {
        const json_object *member = json_object_array_get_idx(v.members, i);

        if (!all && !field_is(member, "role", "voter")) {
            continue;
        }
        if (as_list) {
            append(list, node_of(r, member));
        } else {
            put(result, field_text(member, "id"), node_of(r, member));
        }
    }
    view_free(&v);
    reply_json(r, 200, result);
}

/* Answers /leader: GET describes the leader, and POST moves the leadership. */
void cluster_leader(struct http_request *r)
{
    const json_object *leader;
    struct view v;

    if (strcmp(r->method, "POST") == 0) {
        cluster_transfer(r);
        return;
    }
    if (!read_members(r, &v)) {
        return;
    }
    leader = view_leader(&v);
    if (leader != NULL) {
        reply_json(r, 200, node_of(r, leader));
    } else {
        reply_error(r, 503, "leader not found");
    }
    view_free(&v);
}

/* ---- /readyz ---- */

static void reply_lines(struct http_request *r, unsigned status, const char *lines, const char *reason)
{
    char text[HTTP_ERROR_MAX + 128];

    if (r->is_stranger && status != 200 && reason[0] != '\0') {
        reason = CAUSE_WITHHELD;
    }
    snprintf(text, sizeof text, "[+]node ok%s%s", lines, reason);
    reply_bytes(r, status, TYPE_TEXT, text, strlen(text));
}

/* Replies and returns false if the member's own status shows that it is not ready. */
static bool check_status(struct http_request *r)
{
    struct view v;
    bool ok = false;

    if (!view_read(r, VIEW_STATUS, &v)) {
        return false;
    }
    if (!field_is(v.status, "failure", "")) {
        reply_lines(r, 503, "\n[+]store not ready: ", field_text(v.status, "failure"));
    } else if (!field_is(v.status, "slow", "")) {
        reply_lines(r, 503, "\n[+]store not ready: ", field_text(v.status, "slow"));
    } else if (field_int(v.status, "leader_id") == 0) {
        reply_lines(r, 503, "\n[+]leader does not exist", "");
    } else {
        ok = true;
    }
    view_free(&v);
    return ok;
}

/* Answers GET /readyz, waiting up to `timeout` for the member to be ready. The probe is that of `dust ready`. It
 * confirms a linearizable read, which is also what `sync` asks for. So `sync` only waits longer. */
void cluster_readyz(struct http_request *r)
{
    bool sync = param_flag(r, "sync");
    uint64_t wait_ms = param_ms(r, "timeout", sync ? READY_SYNC_MS : READY_MS);
    uint64_t until = clock_ms() + wait_ms;
    char why[HTTP_ERROR_MAX];

    if (param_flag(r, "noleader")) {
        reply_lines(r, 200, "", "");
        return;
    }
    if (!atomic_load(&r->server->attached)) {
        reply_lines(r, 503, "\n[+]store not ready: ", "the member is " MEMBER_STARTING);
        return;
    }

    /* Probe in slices, so that a failure of the member or a stop ends a long wait. */
    while (check_status(r)) {
        uint64_t slice_ms = wait_ms < READY_SLICE_MS ? wait_ms : READY_SLICE_MS, now;

        if (r->server->options.ready(
                r->server->path, slice_ms > READY_LEAST_MS ? (int)slice_ms : READY_LEAST_MS, why)) {
            reply_lines(r, 200, "\n[+]leader ok\n[+]store ok", sync ? "\n[+]sync ok\n[+]db ok" : "\n[+]db ok");
            return;
        }
        now = clock_ms();
        if (now + READY_LEAST_MS > until || r->server->stopping) {
            reply_lines(r, 503, "\n[+]store not ready: ", why);
            return;
        }
        wait_ms = until - now;
        usleep(POLL_US);
    }
}
