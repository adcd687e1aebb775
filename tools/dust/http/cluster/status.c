#include "tools/dust/http/cluster/status.h"

#include <fts.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "tools/dust/common/sync_status.h"
#include "tools/dust/http/cluster/cluster.h"
#include "tools/dust/http/cluster/cluster_view.h"
#include "tools/dust/http/cluster/view_findings.h"
#include "tools/dust/http/core/params.h"
#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/data/queue.h"
#include "vfs/util/wall_clock.h"

static json_object *section(json_object *parent, const char *key)
{
    return put(parent, key, json_object_new_object());
}

/* ---- store ---- */

/* The disk space that a directory takes. It opens no file, because closing one would release the process's locks. */
static int64_t directory_size(char *path)
{
    char *paths[] = {path, NULL};
    FTS *tree = fts_open(paths, FTS_PHYSICAL | FTS_COMFOLLOW | FTS_NOCHDIR, NULL);
    int64_t size = 0;

    if (tree == NULL) {
        return 0;
    }
    for (const FTSENT *entry = fts_read(tree); entry != NULL; entry = fts_read(tree)) {
        if (entry->fts_info == FTS_F) {
            size += (int64_t)entry->fts_statp->st_blocks * 512;
        }
    }
    fts_close(tree);
    return size;
}

/* Sets `key` to a number of bytes, and KEY_friendly to the same for people, such as "1.5 MB". */
static void put_size(json_object *object, const char *key, int64_t bytes)
{
    static const char *const units[] = {"B", "kB", "MB", "GB", "TB"};
    double value = (double)bytes;
    char friendly_key[32], text[32];
    size_t unit = 0;

    for (; value >= 1000 && unit + 1 < sizeof units / sizeof units[0]; unit++) {
        value /= 1000;
    }
    snprintf(friendly_key, sizeof friendly_key, "%s_friendly", key);
    snprintf(text, sizeof text, "%.*f %s", unit != 0 && value < 10 ? 1 : 0, value, units[unit]);
    put_int(object, key, bytes);
    put_text(object, friendly_key, text);
}

/* Translates the member's role to one of rqlite's four states. */
static const char *raft_state(const json_object *status)
{
    if (field_is(status, "role", "leader")) {
        return "Leader";
    }
    if (field_is(status, "role", "candidate")) {
        return "Candidate";
    }
    return field_is(status, "role", "follower") || field_is(status, "role", "standby") ||
                   field_is(status, "role", "spare")
               ? "Follower"
               : "Shutdown";
}

static int64_t at_least(int64_t value, int64_t least)
{
    return value > least ? value : least;
}

/* Fills rqlite's section "store.raft" from the member's status. */
static void add_raft(json_object *raft, const struct view *v)
{
    /* dust_status reads the applied index last, so it can be ahead of the others. */
    int64_t applied = field_int(v->status, "index"),
            committed = at_least(field_int(v->status, "commit_index"), applied);
    int64_t peers = 0;
    bool voter = false;

    for (size_t i = 0; i < json_object_array_length(v->members); i++) {
        const json_object *member = json_object_array_get_idx(v->members, i);

        if (field_int(member, "is_self") != 0) {
            voter = field_is(member, "role", "voter");
        } else if (field_is(member, "role", "voter")) {
            peers++;
        }
    }
    put_int(raft, "applied_index", applied);
    put_int(raft, "commit_index", committed);
    put_int(raft, "fsm_pending", committed - applied);
    put_int(raft, "last_log_index", at_least(field_int(v->status, "stored_index"), committed));
    put_int(raft, "last_snapshot_index", field_int(v->status, "snapshot_index"));
    put_int(raft, "log_size", field_int(v->status, "log_bytes"));
    put_int(raft, "num_peers", peers);
    put_text(raft, "state", raft_state(v->status));
    put_int(raft, "term", field_int(v->status, "term"));
    put_bool(raft, "voter", voter);
}

static void add_nodes(json_object *nodes, const struct view *v)
{
    for (size_t i = 0; i < json_object_array_length(v->members); i++) {
        const json_object *member = json_object_array_get_idx(v->members, i);
        json_object *node = append(nodes, json_object_new_object());

        put_text(node, "id", field_text(member, "id"));
        put_text(node, "addr", field_text(member, "address"));
        put_text(node, "suffrage", field_is(member, "role", "voter") ? "voter" : "nonvoter");
    }
}

/* Fills rqlite's section "store", which describes the member, its cluster and the database. */
static void add_store(json_object *store, const struct http_database *d, const struct view *v)
{
    struct server *server = d->server;
    bool led = field_int(v->status, "leader_id") != 0;
    json_object *part;

    put_text(store, "addr", field_text(v->status, "address"));
    put_int(store, "db_applied_index", field_int(v->status, "index"));
    put_bool(section(store, "db_conf"), "fk_constraints", server->options.foreign_keys);
    put_text(store, "dir", server->dir);
    put_size(store, "dir_size", directory_size(server->dir));
    put_int(store, "fsm_index", field_int(v->status, "index"));
    part = section(store, "leader");
    put_text(part, "addr", field_text(v->status, "leader"));
    put_text(part, "node_id", led ? field_text(v->status, "leader_id") : "");
    put_text(store, "node_id", field_text(v->status, "id"));
    add_nodes(put(store, "nodes", json_object_new_array()), v);
    put_bool(store, "open", true);
    add_raft(section(store, "raft"), v);
    put_bool(store, "ready", led && field_int(v->status, "caught_up") != 0 && field_is(v->status, "slow", ""));
    part = section(store, "sqlite3");
    put_size(part, "db_size", field_int(v->status, "pages") * field_int(v->status, "page_size"));
    put_text(part, "path", d->path);
    put_text(part, "version", sqlite3_libversion());
}

/* ---- the server and its process ---- */

static void put_time(json_object *object, const char *key, const struct timespec *time)
{
    char text[TIME_TEXT_SIZE];

    put_text(object, key, utc_text(time->tv_sec, (uint64_t)time->tv_nsec, 9, text));
}

static void add_node(json_object *node, const struct timespec *started)
{
    struct timespec now;
    int64_t ms;

    clock_gettime(CLOCK_REALTIME, &now);
    ms = (int64_t)(now.tv_sec - started->tv_sec) * 1000 + (now.tv_nsec - started->tv_nsec) / 1000000;
    put_time(node, "current_time", &now);
    put_time(node, "start_time", started);
    put_duration(node, "uptime", at_least(ms, 0));
}

static void add_process(json_object *root)
{
    struct utsname system = {0};
    json_object *part = section(root, "os");

    uname(&system);
    put_text(part, "hostname", system.nodename);
    put_int(part, "page_size", sysconf(_SC_PAGESIZE));
    put_int(part, "pid", getpid());
    put_int(part, "ppid", getppid());
    part = section(root, "runtime");
    put_text(part, "arch", system.machine);
    put_int(part, "num_cpu", sysconf(_SC_NPROCESSORS_ONLN));
    put_text(part, "os", system.sysname);
}

/* Adds the sections that rqlite's clients read, under rqlite's names. */
static void add_rqlite(json_object *root, const struct http_database *d, const struct view *v)
{
    const struct server *server = d->server;
    json_object *part;

    put_text(section(root, "build"), "version", RQLITE_VERSION);
    part = section(root, "cluster");
    put_text(part, "addr", field_text(v->status, "address"));
    put_text(part, "api_addr", strstr(server->url, "://") + strlen("://"));
    put_text(part, "https", server->options.cert != NULL ? "true" : "false");
    put(section(root, "extensions"), "names", json_object_new_array());
    part = section(root, "http");
    put_text(part, "auth", server->users != NULL ? "enabled" : "disabled");
    put_text(part, "bind_addr", server->bound);
    part = section(section(part, "queue"), "_default");
    put_int(part, "max_size", QUEUE_REQUESTS_MAX);
    put_int(part, "sequence_number", (int64_t)queue_last_written(d->queue));
    add_node(section(root, "node"), &server->started);
    add_process(root);
    add_store(section(root, "store"), d, v);
}

/* Adds those of rqlite's sections that are known before the member is open. */
static void add_starting(json_object *root, struct server *server)
{
    json_object *store, *leader;

    put_text(section(root, "build"), "version", RQLITE_VERSION);
    put_text(section(root, "http"), "bind_addr", server->bound);
    add_node(section(root, "node"), &server->started);
    add_process(root);
    store = section(root, "store");
    leader = section(store, "leader");
    put_text(leader, "addr", "");
    put_text(leader, "node_id", "");
    put_bool(store, "open", false);
    put_bool(store, "ready", false);
}

/* Fills the section "dust" with the member's own tables and the doctor's findings. */
static void add_dust(json_object *dust, const struct server *server, struct view *v)
{
    struct sync_summary files = sync_status_sum(server->path);

    if (files.n_locks != 0) {
        put_int(v->status, "files", files.n_files);
        put_int(v->status, "files_bytes", files.bytes);
        put_int(v->status, "files_lag_ms", files.lag_ms);
    }
    put_text(dust, "version", field_text(v->status, "version"));

    /* Each table gets another reference, because the view is freed before the reply is written. */
    put(dust, "status", json_object_get(v->status));
    put(dust, "metrics", json_object_get(v->metrics));
    put(dust, "members", json_object_get(v->members));
    put(dust, "archives", json_object_get(v->archives));
    put(dust, "locks", json_object_get(v->locks));
    put(dust, "programs", json_object_get(v->programs));
    put(dust, "findings", view_findings(v, server));
}

/* ---- the route ---- */

/* A new reference to the part at a path such as "store.raft.state", or an empty object. */
static json_object *select_part(json_object *root, const char *key)
{
    char *path = strdup(key), *rest = path;
    json_object *part = path != NULL ? root : NULL;

    while (part != NULL && rest != NULL) {
        part = json_object_object_get(part, strsep(&rest, "."));
    }
    free(path);
    return part != NULL ? json_object_get(part) : json_object_new_object();
}

/* Answers GET /status with the member's state as JSON, or with the part of it that `key` names. */
void status_get(struct http_request *r)
{
    const char *key = param_text(r, "key");
    bool only_dust = key != NULL && strncmp(key, "dust", strlen("dust")) == 0; /* as the console asks all the time */
    json_object *root = json_object_new_object();
    unsigned status = 200;
    struct view v;

    if (atomic_load(&r->server->attached)) {
        if (view_read(r, VIEW_METRICS | VIEW_FOR_FINDINGS, &v)) {
            if (!only_dust) {
                add_rqlite(root, r->served, &v);
                status = field_is(v.status, "slow", "") ? 200 : 503;
            }
            add_dust(section(root, "dust"), r->server, &v);
            view_free(&v);
        }
    } else if (only_dust) {
        reply_error(r, 503, "store not ready: the member is " MEMBER_STARTING);
    } else {
        add_starting(root, r->server);
    }

    /* A status is set only if one of the steps above has replied with an error. */
    if (r->status == 0) {
        reply_json(r, status, key != NULL && key[0] != '\0' ? select_part(root, key) : json_object_get(root));
    }
    json_object_put(root);
}
