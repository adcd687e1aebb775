/* The names here are an interface: dashboards and alert rules depend on them. */
#include "tools/dust/http/cluster/metrics.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>

#include "tools/dust/common/sync_status.h"
#include "tools/dust/http/cluster/cluster_view.h"
#include "tools/dust/http/cluster/view_findings.h"
#include "tools/dust/http/core/reply.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/id_list.h"

#define TYPE_METRICS "text/plain; version=0.0.4; charset=utf-8"
#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

/* The unit that dust gives a value in. It is served in the base unit. */
enum unit { UNIT_BASE, UNIT_MS, UNIT_US, UNIT_PAGES, UNIT_NONZERO };

struct metric {
    const char *source; /* the row or column that it comes from */
    enum unit unit;
    const char *name, *help;
};

static const struct metric status_gauges[] = {
    {"leader_id", UNIT_NONZERO, "dust_has_leader", "1 if this member knows a leader."},
    {"ready", UNIT_BASE, "dust_accepting_writes", "1 if a leader is known and accepts transactions."},
    {"caught_up", UNIT_BASE, "dust_caught_up", "1 once this member has caught up with the cluster since it started."},
    {"term", UNIT_BASE, "dust_raft_term", "The current Raft term."},
    {"index", UNIT_BASE, "dust_raft_applied_index", "The last log index applied on this member."},
    {"commit_index", UNIT_BASE, "dust_raft_commit_index", "The highest log index known to be committed."},
    {"stored_index", UNIT_BASE, "dust_raft_stored_index", "The highest log index on this member's disk."},
    {"snapshot_index", UNIT_BASE, "dust_raft_snapshot_index", "The log index of the latest Raft snapshot."},
    {"checkpointed_index", UNIT_BASE, "dust_checkpoint_index", "The log index of the version in the database file."},
    {"log_bytes", UNIT_BASE, "dust_log_size_bytes", "The size of the entries applied since the latest Raft snapshot."},
    {"pages", UNIT_PAGES, "dust_database_size_bytes", "The size of the first database."},
    {"frames_used", UNIT_PAGES, "dust_page_store_used_bytes", "The page buffers in use in the page store."},
    {"frames", UNIT_PAGES, "dust_page_store_allocated_bytes", "The page buffers allocated in the page store."},
    {"versions", UNIT_BASE, "dust_page_store_versions", "The versions that the page store holds."},
    {"snapshots_held", UNIT_BASE, "dust_read_snapshots", "Open read snapshots, including one for this request."},
    {"in_flight", UNIT_BASE, "dust_commits_in_flight", "This member's transactions that have no outcome yet."},
    {"turn_waiting", UNIT_BASE, "dust_write_lock_waiters", "Connections that are waiting for the write lock."},
    {"turn_held", UNIT_BASE, "dust_write_lock_held", "1 if a connection holds this member's write lock."},
};

static const struct metric database_gauges[] = {
    {"n", UNIT_BASE, "dust_databases", "The databases of this member."},
    {"awake", UNIT_BASE, "dust_databases_awake", "The databases that are open on this member."},
    {"failed", UNIT_BASE, "dust_databases_failed", "The databases that have failed on this member."},
    {"blocked", UNIT_BASE, "dust_databases_blocked", "The databases whose path is taken by another file here."},
    {"bytes", UNIT_BASE, "dust_databases_size_bytes", "The size of all databases together."},
};

static const struct metric counters[] = {
    {"commits", UNIT_BASE, "dust_commits_total", "Transactions written on this member that committed."},
    {"commits_void", UNIT_BASE, "dust_commits_aborted_total", "Transactions written on this member that aborted."},
    {"commits_unknown", UNIT_BASE, "dust_commits_unknown_total",
        "Transactions written on this member that ended with an unknown outcome."},
    {"applied", UNIT_BASE, "dust_transactions_applied_total", "Transactions applied here, whoever wrote them."},
    {"applied_void", UNIT_BASE, "dust_log_entries_rejected_total", "Log entries that the parent check rejected."},
    {"log_writes", UNIT_BASE, "dust_log_appends_total", "Completed appends to the log."},
    {"log_entries", UNIT_BASE, "dust_log_entries_total", "Entries appended to the log."},
    {"log_bytes_written", UNIT_BASE, "dust_log_written_bytes_total", "The size of the entries appended to the log."},
    {"log_failures", UNIT_BASE, "dust_log_failures_total", "Writes to the log that failed."},
    {"checkpoints", UNIT_BASE, "dust_checkpoints_total", "Checkpoints that had something to write."},
    {"checkpoint_failures", UNIT_BASE, "dust_checkpoint_failures_total", "Checkpoints that failed."},
    {"leader_changes", UNIT_BASE, "dust_leader_changes_total", "Changes of term or leader, including its loss."},
    {"damage_found", UNIT_BASE, "dust_corruptions_found_total", "Times that a corrupt page was found."},
    {"damage_repaired", UNIT_BASE, "dust_corruptions_repaired_total",
        "Times that corrupt pages were fetched from another member."},
    {"transfers_sent", UNIT_BASE, "dust_snapshot_transfers_sent_total", "Snapshot transfers that this member began."},
    {"throttled_ms", UNIT_MS, "dust_throttled_seconds_total",
        "Time in which this member, as leader, slowed the writers for a member that was catching up."},
    {"view_waits", UNIT_BASE, "dust_view_waits_total", "Commits that waited for a member that holds a read lease."},
    {"read_lease_stalls", UNIT_BASE, "dust_read_lease_stalls_total",
        "Times that the holder of a read lease fell behind, and held up commits, while this member led."},
    {"messages_in", UNIT_BASE, "dust_messages_received_total", "Messages received from other members."},
    {"messages_out", UNIT_BASE, "dust_messages_sent_total", "Messages sent to other members."},
    {"messages_dropped", UNIT_BASE, "dust_messages_dropped_total", "Messages that were not sent, or were rejected."},
    {"bytes_in", UNIT_BASE, "dust_network_received_bytes_total", "The size of the messages from other members."},
    {"bytes_out", UNIT_BASE, "dust_network_sent_bytes_total", "The size of the messages to other members."},
};

static const struct metric timings[] = {
    {"turn", UNIT_US, "dust_write_lock_wait_seconds", "The wait for the write lock, including the write lease."},
    {"commit", UNIT_US, "dust_commit_duration_seconds", "The time from submitting a transaction to its outcome."},
    {"log_write", UNIT_US, "dust_log_append_duration_seconds", "The time until appended entries are on disk."},
    {"log_flush", UNIT_US, "dust_log_flush_duration_seconds", "The time for one write of the log to disk."},
    {"confirm", UNIT_US, "dust_read_confirmation_duration_seconds", "The wait of a read that needed the leader."},
    {"checkpoint", UNIT_US, "dust_checkpoint_duration_seconds", "The time for a checkpoint that wrote something."},
};

static const struct metric member_gauges[] = {
    {"lag", UNIT_BASE, "dust_member_lag_entries", "How many entries a member is behind this member's log."},
    {"last_contact_ms", UNIT_MS, "dust_member_last_contact_seconds",
        "The time since this member or the leader last heard from a member."},
};

static const struct metric archive_metrics[] = {
    {"up", UNIT_BASE, "dust_archive_up", "0 if the archiver is failing, refused or stopped."},
    {"lag_ms", UNIT_MS, "dust_archive_lag_seconds", "How far the newest restorable point is behind this member."},
    {"archived_index", UNIT_BASE, "dust_archive_index", "The log index of the newest transaction in the archive."},
    {"snapshot_s", UNIT_BASE, "dust_archive_snapshot_time_seconds", "When the archive's newest snapshot was taken."},
    {"errors", UNIT_BASE, "dust_archive_errors_total", "Attempts of the archiver that failed."},
    {"last_error_s", UNIT_BASE, "dust_archive_last_error_time_seconds", "When the archiver last failed."},
};

/* ---- the format ---- */

static void family(FILE *f, const char *name, const char *type, const char *help)
{
    fprintf(f, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
}

/* Writes one label, with its value escaped. `before` is '{' for the first label and ',' for the others. */
static void label(FILE *f, char before, const char *name, const char *value)
{
    fprintf(f, "%c%s=\"", before, name);
    for (; *value != '\0'; value++) {
        if (*value == '\n' || *value == '"' || *value == '\\') {
            fputc('\\', f);
        }
        fputc(*value == '\n' ? 'n' : *value, f);
    }
    fputc('"', f);
}

static void number(FILE *f, int64_t value, enum unit unit)
{
    if (unit == UNIT_MS || unit == UNIT_US) {
        fprintf(f, "%.15g", (double)value / (unit == UNIT_MS ? 1e3 : 1e6));
    } else {
        fprintf(f, "%lld", (long long)(unit == UNIT_NONZERO ? value != 0 : value));
    }
}

/* Ends a sample's line. */
static void value(FILE *f, int64_t amount, enum unit unit)
{
    fputc(' ', f);
    number(f, amount, unit);
    fputc('\n', f);
}

/* Writes a metric that has one sample and no labels. */
static void single(FILE *f, const char *name, const char *type, const char *help, int64_t amount, enum unit unit)
{
    family(f, name, type, help);
    fputs(name, f);
    value(f, amount, unit);
}

/* Ends a bucket's line. A bound of 0 stands for none. */
static void bucket(FILE *f, char before, int64_t bound_us, int64_t count)
{
    fprintf(f, "%cle=\"", before);
    if (bound_us != 0) {
        number(f, bound_us, UNIT_US);
    } else {
        fputs("+Inf", f);
    }
    fputs("\"}", f);
    value(f, count, UNIT_BASE);
}

/* ---- the member ---- */

static void write_identity(FILE *f, const json_object *status)
{
    static const char *const roles[] = {
        "leader", "follower", "candidate", "standby", "spare", "joining", "recovering", "failed", "stopped"};

    family(f, "dust_info", "gauge", "This member's id, address and version.");
    fputs("dust_info", f);
    label(f, '{', "member", field_text(status, "id"));
    label(f, ',', "address", field_text(status, "address"));
    label(f, ',', "version", field_text(status, "version"));
    fputs("} 1\n", f);
    family(f, "dust_role", "gauge", "1 for this member's role, and 0 for the others.");
    for (size_t i = 0; i < COUNT(roles); i++) {
        fprintf(f, "dust_role{role=\"%s\"} %d\n", roles[i], field_is(status, "role", roles[i]));
    }
}

static void write_pairs(FILE *f, const json_object *table, const char *type, const struct metric *metrics, size_t n)
{
    for (const struct metric *m = metrics; m < metrics + n; m++) {
        int64_t scale = m->unit == UNIT_PAGES ? field_int(table, "page_size") : 1;

        single(f, m->name, type, m->help, field_int(table, m->source) * scale, m->unit);
    }
}

/* Writes the size and the free space of the data directory's file system. They do not come from dust_health, which a
 * member with a full disk does not have. */
static void write_disk(FILE *f, const char *first)
{
    struct statvfs disk;

    if (statvfs(DATA_DIR(first), &disk) == 0 && disk.f_blocks != 0) {
        single(f, "dust_disk_free_bytes", "gauge", "The free space on the file system of the state directory.",
            (int64_t)disk.f_bavail * (int64_t)disk.f_frsize, UNIT_BASE);
        single(f, "dust_disk_size_bytes", "gauge", "The size of the file system of the state directory.",
            (int64_t)disk.f_blocks * (int64_t)disk.f_frsize, UNIT_BASE);
    }
}

/* Writes one of the member's histograms: its buckets, its sum and its count. */
static void write_timing(FILE *f, const struct view *v, const struct metric *m)
{
    int64_t count = 0;
    char sum[64];

    family(f, m->name, "histogram", m->help);
    for (size_t i = 0; i < json_object_array_length(v->histograms); i++) {
        const json_object *row = json_object_array_get_idx(v->histograms, i);

        if (field_is(row, "name", m->source)) {
            /* The buckets are cumulative, so the last one's count is also the total. */
            count = field_int(row, "count");
            fprintf(f, "%s_bucket", m->name);
            bucket(f, '{', field_int(row, "below_us"), count);
        }
    }
    snprintf(sum, sizeof sum, "%s_us_sum", m->source);
    fprintf(f, "%s_sum", m->name);
    value(f, field_int(v->metrics, sum), m->unit);
    fprintf(f, "%s_count", m->name);
    value(f, count, UNIT_BASE);
}

/* ---- the members of the cluster ---- */

static void member_sample(FILE *f, const char *name, const json_object *member, int64_t amount, enum unit unit)
{
    fputs(name, f);
    label(f, '{', "member", field_text(member, "id"));
    label(f, ',', "address", field_text(member, "address"));
    fputc('}', f);
    value(f, amount, unit);
}

/* An instance that has gone is to raise no alert. */
static bool is_away(const struct view *v, const json_object *member)
{
    return id_list_has(field_text(v->status, "away"), (uint64_t)field_int(member, "id"));
}

/* Writes the gauges that have a sample for each member. What is not known of a member has no sample. */
static void write_members(FILE *f, const struct view *v)
{
    const json_object *members = v->members;
    size_t n = json_object_array_length(members);

    family(f, "dust_member_up", "gauge", "1 if a member is up, and 0 if it has been silent for two election timeouts.");
    for (size_t i = 0; i < n; i++) {
        const json_object *member = json_object_array_get_idx(members, i);

        if (!field_is(member, "state", "unknown") && !is_away(v, member)) {
            member_sample(f, "dust_member_up", member, field_is(member, "state", "up"), UNIT_BASE);
        }
    }
    family(f, "dust_member_voter", "gauge", "1 if a member is a voter.");
    for (size_t i = 0; i < n; i++) {
        const json_object *member = json_object_array_get_idx(members, i);

        member_sample(f, "dust_member_voter", member, field_is(member, "role", "voter"), UNIT_BASE);
    }
    for (const struct metric *m = member_gauges; m < member_gauges + COUNT(member_gauges); m++) {
        family(f, m->name, "gauge", m->help);
        for (size_t i = 0; i < n; i++) {
            const json_object *member = json_object_array_get_idx(members, i);

            if (json_object_object_get(member, m->source) != NULL && !is_away(v, member)) {
                member_sample(f, m->name, member, field_int(member, m->source), m->unit);
            }
        }
    }
}

/* ---- the archives and the named locks ---- */

/* A URL and an error's text can hold secrets, paths and the names of databases. So the archives get numbers instead. */
static void withhold_archive_texts(json_object *archives)
{
    for (size_t i = 0; i < json_object_array_length(archives); i++) {
        json_object *archive = json_object_array_get_idx(archives, i);

        json_object_object_del(archive, "target");
        json_object_object_del(archive, "last_error");
        put_int(archive, "target", (int64_t)i + 1);
    }
}

/* Writes the metrics of each archive, with its target as a label. */
static void write_archives(FILE *f, const json_object *archives)
{
    size_t n = json_object_array_length(archives);

    if (n == 0) {
        return;
    }

    /* The format wants all samples of a metric together, so the archives are the inner loop. */
    for (const struct metric *m = archive_metrics; m < archive_metrics + COUNT(archive_metrics); m++) {
        family(f, m->name, strstr(m->name, "_total") != NULL ? "counter" : "gauge", m->help);
        for (size_t i = 0; i < n; i++) {
            const json_object *archive = json_object_array_get_idx(archives, i);

            fputs(m->name, f);
            label(f, '{', "target", field_text(archive, "target"));
            fputc('}', f);
            value(f, field_int(archive, m->source), m->unit);
        }
    }
    family(f, "dust_archive_info", "gauge", "The archiver's state and its last error.");
    for (size_t i = 0; i < n; i++) {
        const json_object *archive = json_object_array_get_idx(archives, i);

        fputs("dust_archive_info", f);
        label(f, '{', "target", field_text(archive, "target"));
        label(f, ',', "state", field_text(archive, "state"));
        label(f, ',', "last_error", field_text(archive, "last_error"));
        fputs("} 1\n", f);
    }
}

static void write_locks(FILE *f, const json_object *locks)
{
    for (size_t i = 0; i < json_object_array_length(locks); i++) {
        const json_object *lock = json_object_array_get_idx(locks, i);

        if (i == 0) {
            family(
                f, "dust_lock_held", "gauge", "1 if this member holds the named lock, and 0 if `holder` is another.");
        }
        fputs("dust_lock_held", f);
        label(f, '{', "name", field_text(lock, "name"));
        label(f, ',', "holder", field_text(lock, "address"));
        fputc('}', f);
        value(f, field_int(lock, "is_self"), UNIT_BASE);
    }
}

static void write_files(FILE *f, const char *first)
{
    struct sync_summary files = sync_status_sum(first);

    if (files.n_locks != 0) {
        single(f, "dust_files", "gauge", "The files that --files has stored.", files.n_files, UNIT_BASE);
        single(f, "dust_files_bytes", "gauge", "The size of the stored files.", files.bytes, UNIT_BASE);
        single(f, "dust_files_lag_seconds", "gauge",
            "The age of the oldest change that this member has not stored or written out.", files.lag_ms, UNIT_MS);
    }
}

/* ---- this member's programs ---- */

/* Writes a sample for each name of a program: how many are in `state`, or their restarts if that is NULL. Programs of
 * the same name are added up, because a name may have only one sample. */
static void write_program_samples(FILE *f, const json_object *programs, const char *metric, const char *state)
{
    size_t n = json_object_array_length(programs);

    for (size_t i = 0; i < n; i++) {
        const char *name = field_text(json_object_array_get_idx(programs, i), "name");
        int64_t sum = 0;

        /* Equal names follow each other, so the first of them writes the sum. */
        if (name[0] == '\0' || (i != 0 && field_is(json_object_array_get_idx(programs, i - 1), "name", name))) {
            continue;
        }
        for (size_t k = i; k < n && field_is(json_object_array_get_idx(programs, k), "name", name); k++) {
            const json_object *program = json_object_array_get_idx(programs, k);

            sum += state != NULL ? field_is(program, "state", state) : field_int(program, "restarts");
        }
        fputs(metric, f);
        label(f, '{', "name", name);
        fputc('}', f);
        value(f, sum, UNIT_BASE);
    }
}

static void write_programs(FILE *f, const json_object *programs)
{
    static const struct metric metrics[] = {
        {"running", UNIT_BASE, "dust_program_up", "1 if the program runs here, and passes its health check."},
        {"failing", UNIT_BASE, "dust_program_check_failing", "1 if the program fails its health check."},
        {NULL, UNIT_BASE, "dust_program_restarts_total",
            "Times that the program has exited or was stopped as unhealthy."},
    };

    for (size_t i = 0; i < COUNT(metrics) && json_object_array_length(programs) != 0; i++) {
        family(f, metrics[i].name, metrics[i].source != NULL ? "gauge" : "counter", metrics[i].help);
        write_program_samples(f, programs, metrics[i].name, metrics[i].source);
    }
}

/* ---- this member's change feed, and the cluster's webhook ---- */

static void write_feed(FILE *f, const struct view *v)
{
    for (size_t i = 0; i < json_object_array_length(v->feeds); i++) {
        const json_object *row = json_object_array_get_idx(v->feeds, i);

        if (field_is(row, "kind", "feed") && field_int(row, "member") == field_int(v->status, "id")) {
            single(f, "dust_change_feed_up", "gauge", "0 if this member's change feed is failing or has stopped.",
                field_is(row, "state", "working"), UNIT_BASE);
        }
    }
}

/* Combines the members' reports on the webhook into metrics for the cluster, with the largest lag and the latest
 * loss. */
static void write_webhook(FILE *f, const json_object *feeds)
{
    bool exists = false, is_sent = false, is_failing = false;
    int64_t lag_s = 0, loss_age_s = 0;

    for (size_t i = 0; i < json_object_array_length(feeds); i++) {
        const json_object *row = json_object_array_get_idx(feeds, i);

        if (field_is(row, "kind", "webhook")) {
            exists = true;
            is_sent = is_sent || field_is(row, "state", "working");
            is_failing = is_failing || field_is(row, "state", "failing");
            lag_s = field_int(row, "lag_s") > lag_s ? field_int(row, "lag_s") : lag_s;
            if (field_int(row, "loss_age_s") != 0 && (loss_age_s == 0 || field_int(row, "loss_age_s") < loss_age_s)) {
                loss_age_s = field_int(row, "loss_age_s");
            }
        }
    }
    if (exists) {
        single(f, "dust_webhook_up", "gauge", "0 if no member sends the webhook, or its requests fail.",
            is_sent && !is_failing, UNIT_BASE);
        single(f, "dust_webhook_lag_seconds", "gauge",
            "The age of the oldest change that the webhook has not delivered.", lag_s, UNIT_BASE);
    }
    if (loss_age_s != 0) {
        single(f, "dust_webhook_loss_age_seconds", "gauge", "The time since the webhook last had to leave changes out.",
            loss_age_s, UNIT_BASE);
    }
}

/* ---- the doctor ---- */

static unsigned count_alike(const struct finding *begin, const struct finding *end, const struct finding *model)
{
    unsigned n = 0;

    for (const struct finding *f = begin; f < end; f++) {
        n += f->check == model->check && f->level == model->level;
    }
    return n;
}

/* Writes how many findings the doctor has, for each check and level. */
static void write_findings(FILE *f, const struct server *server, struct view *v)
{
    struct findings found = {.n = 0};

    view_examine(v, server, &found);
    family(f, "dust_findings", "gauge", "The doctor's findings on this member, by their check and level.");
    for (size_t i = 0; i < found.n; i++) {
        const struct finding *one = &found.list[i];

        if (count_alike(found.list, one, one) == 0) { /* two samples must not have the same labels */
            fputs("dust_findings", f);
            label(f, '{', "check", finding_check_name(one->check));
            label(f, ',', "level", finding_level_name(one->level));
            fputc('}', f);
            value(f, count_alike(one, found.list + found.n, one), UNIT_BASE);
        }
    }
    findings_free(&found);
}

/* ---- the HTTP server ---- */

static void write_route_requests(FILE *f, const struct route_stats *route, const char *name)
{
    for (unsigned i = 0; i < STATS_STATUSES; i++) {
        uint64_t count = route->by_status[i];

        if (count != 0) {
            fputs("dust_http_requests_total", f);
            label(f, '{', "route", name);
            fprintf(f, ",code=\"%u\"}", STATS_FIRST_STATUS + i);
            value(f, (int64_t)count, UNIT_BASE);
        }
    }
}

static void route_duration_line(FILE *f, const char *suffix, const char *name)
{
    fprintf(f, "dust_http_request_duration_seconds_%s", suffix);
    label(f, '{', "route", name);
}

/* Writes the histogram of one route's durations. */
static void write_route_durations(FILE *f, const struct route_stats *route, const char *name)
{
    int64_t count = 0;

    for (unsigned i = 0; i <= STATS_BUCKETS; i++) {
        /* The server counts each bucket by itself, but Prometheus' buckets are cumulative. */
        count += (int64_t)route->by_duration[i];
        route_duration_line(f, "bucket", name);
        bucket(f, ',', i < STATS_BUCKETS ? (int64_t)stats_bucket_us[i] : 0, count);
    }
    route_duration_line(f, "sum", name);
    fputc('}', f);
    value(f, (int64_t)route->total_us, UNIT_US);
    route_duration_line(f, "count", name);
    fputc('}', f);
    value(f, count, UNIT_BASE);
}

static void write_routes(
    FILE *f, const struct stats *stats, void (*write)(FILE *f, const struct route_stats *route, const char *name))
{
    for (unsigned i = 0; i < STATS_ROUTES; i++) {
        const char *name = stats->routes[i].name;

        if (name != NULL) {
            write(f, &stats->routes[i], name);
        }
    }
}

/* Writes the metrics of the HTTP server itself. */
static void write_server(FILE *f, const struct server *server)
{
    const struct stats *stats = &server->stats;

    family(f, "dust_http_requests_total", "counter", "HTTP requests that were answered.");
    write_routes(f, stats, write_route_requests);
    family(f, "dust_http_request_duration_seconds", "histogram", "The time to answer an HTTP request.");
    write_routes(f, stats, write_route_durations);
    single(f, "dust_http_requests_in_flight", "gauge", "HTTP requests under way, including this one.",
        (int64_t)stats->in_flight, UNIT_BASE);
    single(f, "dust_http_connections", "gauge", "Open HTTP connections.", (int64_t)stats->connections, UNIT_BASE);
    single(f, "dust_http_connections_refused_total", "counter", "HTTP connections refused for being over the limit.",
        (int64_t)stats->connections_refused, UNIT_BASE);
    single(f, "dust_http_change_streams", "gauge", "Clients that follow the change feed over HTTP.",
        (int64_t)stats->change_streams, UNIT_BASE);
    single(f, "dust_http_queued_writes", "gauge", "Write requests that are waiting in the queue.",
        atomic_load(server->options.unwritten), UNIT_BASE);
    single(f, "dust_http_start_time_seconds", "gauge", "When the HTTP server started, since the Unix epoch.",
        server->started.tv_sec, UNIT_BASE);
}

/* ---- the route ---- */

/* Writes all metrics. Those of a feature that is not in use are left out. */
static void write_page(FILE *f, const struct server *server, struct view *v)
{
    write_identity(f, v->status);
    write_pairs(f, v->status, "gauge", status_gauges, COUNT(status_gauges));
    if (json_object_array_length(v->database_sums) != 0) {
        write_pairs(
            f, json_object_array_get_idx(v->database_sums, 0), "gauge", database_gauges, COUNT(database_gauges));
    }
    write_disk(f, server->path);
    write_members(f, v);
    write_pairs(f, v->metrics, "counter", counters, COUNT(counters));
    for (size_t i = 0; i < COUNT(timings) && json_object_array_length(v->histograms) != 0; i++) {
        write_timing(f, v, &timings[i]);
    }
    write_archives(f, v->archives);
    write_locks(f, v->locks);
    write_files(f, server->path);
    write_programs(f, v->programs);
    write_feed(f, v);
    write_webhook(f, v->feeds);
    write_findings(f, server, v);
    write_server(f, server->options.counted != NULL ? server->options.counted : server);
}

/* Answers GET /metrics with the page for Prometheus, which is built in memory first. */
void metrics_get_page(struct http_request *r)
{
    char *text = NULL;
    size_t size = 0;
    struct view v;
    bool ok = false;
    FILE *f;

    if (!view_read(r, VIEW_METRICS | VIEW_HISTOGRAMS | VIEW_DATABASE_SUMS | VIEW_FOR_FINDINGS, &v)) {
        return;
    }
    if (r->is_stranger) {
        withhold_archive_texts(v.archives);
    }
    f = open_memstream(&text, &size);
    if (f != NULL) {
        write_page(f, r->server, &v);
        ok = ferror(f) == 0;
        ok = fclose(f) == 0 && ok;
    }
    if (ok) {
        reply_bytes(r, 200, TYPE_METRICS, text, size);
    } else {
        reply_error(r, 503, "out of memory");
    }
    free(text);
    view_free(&v);
}
