/* The tables dust_members, dust_status, dust_metrics, dust_histograms, dust_log, dust_archives, dust_locks,
 * dust_health, dust_programs, dust_feeds, dust_reports, dust_starts, dust_databases, dust_all_databases: eponymous, read-only.
 * Each scan takes a copy of the state when it begins (xFilter) and hands out its rows.
 *
 * For SQLite they are in the main database, so that a read transaction of it is begun for them, which may be refused
 * (vfs/file/lock.c). What dust_status says can be had all the same, by a function of that name. */
#include <raft.h>
#include <sqlite3ext.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "ext/conn/lookup.h"
#include "ext/member/kept.h"
#include "ext/member/option_table.h"
#include "ext/sql/archive_host.h"
#include "ext/sql/call.h"
#include "ext/sql/database_host.h"
#include "ext/sql/health_host.h"
#include "ext/sql/lock_host.h"
#include "ext/sql/powers.h"
#include "ext/sql/program_host.h"
#include "ext/sql/report_host.h"
#include "ext/sql/tables.h"
#include "ext/util/version.h"
#include "vfs/store/lock_info.h"
#include "vfs/store/read_lease.h"
#include "vfs/util/clock.h"
#include "vfs/util/off_stack.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/wall_clock.h"

#define SHORT_MEMBERS_COLUMNS 9U /* that the command asks for without a connection (tools/dust/host/member_state.c) */
#define LOG_SLICE 512u           /* entries at a time: the member has other things to do */
#define HISTOGRAM_FIRST_POWER 6u /* 64 us */
#define HISTOGRAM_LAST_POWER 24u /* 17 s */

/* ---- what the tables show ---- */

static int fill_members(struct hosted *h, const struct cell *args, struct rows *r, struct err *e)
{
    static const char *const roles[] = {"standby", "voter", "spare"};
    struct node_member *list;
    unsigned n;
    int rv = node_committed_members(h->node, &list, &n, e);

    (void)args;
    if (rv != DUST_OK) {
        return rv;
    }
    for (unsigned i = 0; i < n; i++) {
        struct cell *c = row_new(r);

        cell_int(&c[0], list[i].id);
        cell_text(r, &c[1], list[i].address);
        cell_text(r, &c[2], list[i].role >= 0 && list[i].role <= 2 ? roles[list[i].role] : "?");
        cell_text(r, &c[3], list[i].state);
        cell_int(&c[4], list[i].is_self);
        cell_int(&c[5], list[i].is_leader);
        if (list[i].has_match) {
            cell_int(&c[6], list[i].match_index);
            cell_int(&c[7], list[i].lag);
        }
        if (list[i].last_contact_ms >= 0) {
            cell_int(&c[8], (uint64_t)list[i].last_contact_ms);
        }
        if (r->columns > SHORT_MEMBERS_COLUMNS && list[i].version[0] != '\0') {
            cell_text(r, &c[9], list[i].version);
        }
        if (r->columns > SHORT_MEMBERS_COLUMNS && list[i].http[0] != '\0') {
            cell_text(r, &c[10], list[i].http);
        }
    }
    free(list);
    return DUST_OK;
}

static void status_int(struct rows *r, const char *name, uint64_t v)
{
    cell_int(row_new_named(r, name), v);
}

static void status_text(struct rows *r, const char *name, const char *v)
{
    cell_text(r, row_new_named(r, name), v);
}

/* The processes that are attached, and what they hold. */
static int fill_guests(struct hosted *h, struct rows *r, struct err *e)
{
    struct service *service = h->service;
    struct service_guest *list;
    unsigned n;
    int rv;

    status_int(r, "host_pid", (uint64_t)getpid());
    if (service == NULL) {
        return DUST_OK;
    }
    rv = service_guests(service, &list, &n, e);
    if (rv != DUST_OK) {
        return rv;
    }
    for (unsigned i = 0; i < n; i++) {
        char name[32], who[128], line[256];

        snprintf(name, sizeof name, "attached_%u", i + 1);
        snprintf(line, sizeof line, "%s: %u connections, %u snapshots%s", process_name(list[i].pid, who, sizeof who),
            list[i].connections, list[i].snapshots, list[i].turn ? ", holds the write lock" : "");
        status_text(r, name, line);
    }
    free(list);
    return DUST_OK;
}

/* What a connection gets if neither its URI nor its environment says otherwise. */
static void add_kept_options(struct hosted *h, struct rows *r)
{
    struct start_options o = {.bind = NULL};
    char value[OPTION_VALUE_MAX];

    if (kept_read(member_of(h)->db->dir, &o, NULL) != DUST_OK) {
        return;
    }
    for (size_t i = 0; i < option_count; i++) {
        if (option_table[i].scope == SCOPE_KEPT) {
            if (o.source[i] == SOURCE_DEFAULT) {
                option_put(&option_table[i], &o, option_table[i].initial);
            }
            status_text(r, option_table[i].name, option_text(&option_table[i], &o, value));
        }
    }
}

static int fill_status(struct hosted *h, const struct cell *args, struct rows *r, struct err *e)
{
    OFF_STACK(struct report_line, lines, REPORT_KEPT);
    struct store_stats st;
    struct node_view v;
    struct head_info head, base;
    struct turn_holder holder;
    char hex[VID_HEX_SIZE], name[32], line[ERR_TEXT_MAX + 64];
    unsigned waiting;
    bool held;
    int n;

    (void)args;
    node_view(h->node, &v);
    store_stats(h->db->store, &st);
    store_agreed(h->db->store, &head);
    store_base(h->db->store, &base);
    turn_state(&h->db->turn, &waiting, &held);
    holder = turn_holder(&h->db->turn);
    status_text(r, "version", DUST_VERSION_TEXT);
    status_int(r, "id", v.id);
    status_text(r, "address", v.address);
    status_text(r, "key", v.key);
    status_text(r, "role", v.role);
    if (v.promotion_due) {
        status_text(r, "promotion", "due: this member joined as a voter and is waiting to be promoted");
    }
    if (v.has_replaced) {
        status_int(r, "replaced", 1);
    }
    if (v.kept_voters != 0) {
        status_int(r, "kept_voters", v.kept_voters);
    }
    if (v.away[0] != '\0') {
        status_text(r, "away", v.away);
    }
    status_int(r, "leader_id", v.leader_id);
    status_text(r, "leader", v.leader);
    if (lock_info_is_cut_off(h->db->store)) {
        status_text(r, "cut_off", CUT_OFF_TEXT);
    }
    status_int(r, "ready", v.ready);
    status_int(r, "caught_up", atomic_load(&h->db->caught_up));
    status_text(r, "read_lease", read_lease_describe(h->db->store));
    status_int(r, "term", v.term);
    status_text(r, "head", vid_hex(&head.id, hex));
    status_int(r, "index", store_applied(h->db->store));
    status_int(r, "commit_index", v.commit);
    status_int(r, "stored_index", v.stored);
    status_int(r, "snapshot_index", v.snapshot_index);
    status_text(r, "checkpointed", vid_hex(&base.id, hex));
    status_int(r, "checkpointed_index", base.index);
    status_int(r, "log_bytes", v.log_bytes);
    status_int(r, "page_size", h->db->page_size);
    status_int(r, "pages", head.n_pages);
    status_int(r, "versions", st.versions);
    status_int(r, "frames_used", st.frames_used);
    status_int(r, "frames", st.frames_all);
    status_int(r, "snapshots_held", st.readers);
    status_int(r, "in_flight", v.in_flight);
    status_int(r, "turn_waiting", waiting);
    status_int(r, "turn_held", held);
    status_int(r, "turn_holder", v.turn_holder);
    if (holder.grant != 0) {
        status_int(r, "turn_process", (uint64_t)holder.process);
        status_int(r, "turn_age_ms", clock_ms() - holder.since_ms);
    }
    if (holder.wanted_since_ms != 0) {
        status_int(r, "turn_wanted_ms", clock_ms() - holder.wanted_since_ms);
    }
    status_int(r, "messages_in", v.messages_in);
    status_int(r, "messages_out", v.messages_out);
    status_int(r, "bytes_in", v.bytes_in);
    status_int(r, "bytes_out", v.bytes_out);
    status_int(r, "messages_dropped", v.dropped);
    add_kept_options(h, r);
    databases_add_status(h, r);
    archive_add_status(h, r);
    lock_add_status(h, r);
    health_add_status(h, r);
    if (v.slow[0] != '\0') {
        status_text(r, "slow", v.slow);
    }
    if (v.failure.code != DUST_OK) {
        status_text(r, "failure", v.failure.text);
    }
    if (node_was_removed(h->node)) {
        status_int(r, "removed", 1);
    }
    n = report_last(&member_of(h)->db->report, lines, REPORT_KEPT);
    for (int i = 0; i < n; i++) {
        struct tm tm;
        char when[32];

        gmtime_r(&lines[i].at.tv_sec, &tm);
        strftime(when, sizeof when, "%Y-%m-%dT%H:%M:%SZ", &tm);
        snprintf(name, sizeof name, i == 0 ? "last_error" : "error_%d", i);
        snprintf(line, sizeof line, "%s %s", when, lines[i].text);
        status_text(r, name, line);
    }
    return fill_guests(h, r, e);
}

static void metric_int(struct rows *r, const char *what, const char *unit, uint64_t v)
{
    char name[64];

    snprintf(name, sizeof name, "%s%s", what, unit);
    status_int(r, name, v);
}

static int fill_metrics(struct hosted *h, const struct cell *args, struct rows *r, struct err *e)
{
    struct metrics *m = &member_of(h)->db->metrics;
    struct node_view v;

    (void)args;
    (void)e;
    for (enum metric i = 0; i < METRIC_COUNT; i++) {
        metric_int(r, metric_name(i), "", metrics_get(m, i));
    }
    for (enum timing i = 0; i < TIMING_COUNT; i++) {
        struct times *t = &m->times[i];

        metric_int(r, timing_name(i), "_count", atomic_load(&t->count));
        metric_int(r, timing_name(i), "_us_sum", atomic_load(&t->sum_us));
        metric_int(r, timing_name(i), "_us_p50", times_quantile(t, 50, 100));
        metric_int(r, timing_name(i), "_us_p99", times_quantile(t, 99, 100));
        metric_int(r, timing_name(i), "_us_p999", times_quantile(t, 999, 1000));
        metric_int(r, timing_name(i), "_us_max", atomic_load(&t->max_us));
    }
    node_view(h->node, &v);
    status_int(r, "messages_in", v.messages_in);
    status_int(r, "messages_out", v.messages_out);
    status_int(r, "bytes_in", v.bytes_in);
    status_int(r, "bytes_out", v.bytes_out);
    status_int(r, "messages_dropped", v.dropped);
    metric_int(r, "locks_held", "", lock_count_own(h));
    return DUST_OK;
}

static int fill_histograms(struct hosted *h, const struct cell *args, struct rows *r, struct err *e)
{
    (void)args;
    (void)e;
    for (enum timing i = 0; i < TIMING_COUNT; i++) {
        uint64_t below[TIMING_POWERS], all = times_below_powers(&member_of(h)->db->metrics.times[i], below);
        struct cell *c;

        for (unsigned power = HISTOGRAM_FIRST_POWER; power <= HISTOGRAM_LAST_POWER; power++) {
            c = row_new(r);
            cell_text(r, &c[0], timing_name(i));
            cell_int(&c[1], (uint64_t)1 << power);
            cell_int(&c[2], below[power]);
        }
        c = row_new(r);
        cell_text(r, &c[0], timing_name(i));
        cell_int(&c[2], all);
    }
    return DUST_OK;
}

/* What only the connection itself knows. */
static void add_connection(struct conn *conn, struct rows *r)
{
    const struct dfile *failed = NULL, *unknown = NULL; /* one of its files may be the main one, others attached */
    char hex[VID_HEX_SIZE];

    status_int(r, "pid", (uint64_t)getpid());
    for (const struct dfile *f = conn->files; f != NULL; f = f->next) {
        failed = f->last.code != DUST_OK && (failed == NULL || f->last_us > failed->last_us) ? f : failed;
        unknown = vid_none(&f->unknown) ? unknown : f;
    }
    if (failed != NULL) {
        status_text(r, "connection_error", failed->last.text);
    }
    if (unknown != NULL) {
        status_text(r, "connection_unknown", vid_hex(&unknown->unknown, hex));
        status_int(r, "connection_unknown_after", unknown->unknown_after);
    }
}

static void log_row(struct rows *r, const struct node_entry *entry)
{
    struct cell *c = row_new(r);
    char hex[VID_HEX_SIZE], time[TIME_TEXT_SIZE];

    cell_int(&c[0], entry->index);
    cell_int(&c[1], entry->term);
    cell_text(r, &c[2], entry->kind);
    if (!vid_none(&entry->id)) {
        cell_text(r, &c[3], vid_hex(&entry->id, hex));
        cell_text(r, &c[4], vid_hex(&entry->parent, hex));
        cell_int(&c[5], entry->origin);
        cell_int(&c[6], entry->n_pages);
    }
    cell_int(&c[7], entry->bytes);
    if (entry->sql != NULL) {
        cell_text(r, &c[8], entry->sql);
    }
    if (entry->time_us != 0) {
        cell_text(r, &c[9], time_text(entry->time_us, time));
    }
    if (!vid_none(&entry->id) || entry->database != 0) {
        cell_int(&c[10], entry->database);
    }
}

static int fill_log(struct hosted *h, const struct cell *args, struct rows *r, struct err *e)
{
    uint64_t from = 0;
    unsigned n;

    (void)args;
    do {
        struct node_entry *list;
        int rv = node_log(h->node, from, LOG_SLICE, &list, &n, e);

        if (rv != DUST_OK) {
            return rv;
        }
        for (unsigned i = 0; i < n; i++) {
            log_row(r, &list[i]);
            from = list[i].index + 1;
        }
        node_log_free(list, n);
    } while (n == LOG_SLICE && !r->nomem);
    return DUST_OK;
}

/* Rows travel between processes without a column count. So a table that gains a column needs a new name for its call. */
static const struct table {
    const char *name;
    struct callable fill; /* answered by the process that hosts the member */
    const char *schema;
} tables[] = {
    {"dust_members", {"dust_members with 11 columns", 0, 11, fill_members, false},
        "CREATE TABLE x(id INTEGER, address TEXT, role TEXT, state TEXT, is_self INTEGER, is_leader INTEGER, "
        "match_index INTEGER, lag INTEGER, last_contact_ms INTEGER, version TEXT, http TEXT)"},
    {"dust_status", {"dust_status", 0, 2, fill_status, false}, "CREATE TABLE x(name TEXT, value)"},
    {"dust_metrics", {"dust_metrics", 0, 2, fill_metrics, false}, "CREATE TABLE x(name TEXT, value INTEGER)"},
    {"dust_histograms", {"dust_histograms", 0, 3, fill_histograms, false},
        "CREATE TABLE x(name TEXT, below_us INTEGER, count INTEGER)"},
    {"dust_log", {"dust_log with 11 columns", 0, 11, fill_log, false},
        "CREATE TABLE x(idx INTEGER, term INTEGER, kind TEXT, id TEXT, parent TEXT, origin INTEGER, n_pages INTEGER, "
        "bytes INTEGER, statements TEXT, time TEXT, database INTEGER)"},
    {"dust_databases", {"dust_databases", 0, DATABASES_COLUMNS, databases_fill_table, false}, DATABASES_SCHEMA},
    {"dust_archives", {"dust_archives with 10 columns", 0, ARCHIVES_COLUMNS, archive_fill_table, false},
        ARCHIVES_SCHEMA},
    {"dust_locks", {"dust_locks", 0, LOCKS_COLUMNS, lock_fill_table, false}, LOCKS_SCHEMA},
    {"dust_health", {"dust_health", 0, HEALTH_COLUMNS, health_fill_table, false}, HEALTH_SCHEMA},
    {"dust_programs", {"dust_programs", 0, PROGRAMS_COLUMNS, program_fill_table, false}, PROGRAMS_SCHEMA},
    {"dust_feeds", {"dust_feeds", 0, FEEDS_COLUMNS, feeds_fill_table, false}, FEEDS_SCHEMA},
    {"dust_reports", {"dust_reports of 0.6.0", 0, REPORTS_COLUMNS, reports_fill_table, false}, REPORTS_SCHEMA},
    {"dust_starts", {STARTS_CALL, 0, STARTS_COLUMNS, starts_fill_table, false}, STARTS_SCHEMA},
};

/* The previous release has only this form of dust_starts. Its processes can share a member with ours during an upgrade. */
static const struct callable starts_without_status = {
    "dust_starts of 0.6.0", 0, STARTS_COLUMNS - 1, starts_fill_table, false};

static const struct table *table_named(const char *name)
{
    for (size_t i = 0; i < sizeof tables / sizeof tables[0]; i++) {
        if (strcmp(tables[i].name, name) == 0) {
            return &tables[i];
        }
    }
    return NULL;
}

const struct callable *table_find(const char *name)
{
    static const struct callable short_members = {"dust_members", 0, SHORT_MEMBERS_COLUMNS, fill_members, false};

    for (size_t i = 0; i < sizeof tables / sizeof tables[0]; i++) {
        if (strcmp(tables[i].fill.name, name) == 0) {
            return &tables[i].fill;
        }
    }
    if (strcmp(name, starts_without_status.name) == 0) {
        return &starts_without_status;
    }
    return strcmp(name, short_members.name) == 0 ? &short_members : NULL;
}

static int fetch_starts_without_status(struct conn *c, struct hosted *h, struct rows *out, struct err *e)
{
    struct rows no_args = {.n = 0}, starts = {.n = 0};
    int rv = call_member(h, lookup_file(c), CALL_TABLE, &starts_without_status, &no_args, &starts, e);

    for (unsigned i = 0; rv == DUST_OK && i < starts.n; i++) {
        struct cell *from = &starts.cells[(size_t)i * starts.columns], *to = row_new(out);

        if (!out->nomem) {
            memcpy(to, from, starts.columns * sizeof *to);
            memset(from, 0, starts.columns * sizeof *from); /* its texts belong to `out` now */
            cell_text(out, &to[starts.columns], "{}");
        }
    }
    rows_free(&starts);
    return rv;
}

/* out->columns is set here. h NULL: only the connection has something to say. */
static int fetch(struct conn *c, struct hosted *h, const struct table *t, struct rows *out, struct err *e)
{
    const struct rows no_args = {.n = 0};
    int rv;

    out->columns = t->fill.columns;
    rv = h != NULL ? call_member(h, lookup_file(c), CALL_TABLE, &t->fill, &no_args, out, e) : DUST_OK;
    if (rv == DUST_VERSION && t->fill.run == starts_fill_table) {
        rv = fetch_starts_without_status(c, h, out, e);
    }
    if (rv == DUST_OK && t->fill.run == fill_status) {
        add_connection(c, out);
    }
    return rv == DUST_OK && out->nomem ? err_set(e, DUST_NOMEM, "out of memory") : rv;
}

static void print_cell(FILE *f, const struct cell *c)
{
    if (c->type == CELL_INT) {
        fprintf(f, "%lld", (long long)c->i);
    } else if (c->type == CELL_TEXT) {
        fputs(c->text, f);
    }
}

/* All lines as text: "name value". NULL without memory. */
static char *print_lines(const struct rows *r)
{
    char *text = NULL;
    size_t n;
    FILE *f = open_memstream(&text, &n);
    bool ok;

    if (f == NULL) {
        return NULL;
    }
    for (unsigned i = 0; i < r->n; i++) {
        fputs(i == 0 ? "" : "\n", f);
        print_cell(f, &r->cells[i * r->columns]);
        fputc(' ', f);
        print_cell(f, &r->cells[i * r->columns + 1]);
    }
    ok = ferror(f) == 0;
    if (fclose(f) == 0 && ok) {
        return text;
    }
    free(text);
    return NULL;
}

int tables_status(struct conn *c, struct hosted *h, const char *name, struct rows *out, struct err *e)
{
    struct rows lines = {.n = 0};
    struct cell *cell;
    char *text;
    int rv = fetch(c, h, table_named("dust_status"), &lines, e);

    if (rv != DUST_OK) {
        rows_free(&lines);
        return rv;
    }
    out->columns = 1;
    cell = row_new(out);
    for (unsigned i = 0; name != NULL && i < lines.n; i++) {
        const struct cell *line = &lines.cells[i * lines.columns];

        if (line[0].type == CELL_TEXT && strcmp(line[0].text, name) == 0) {
            if (line[1].type == CELL_INT) {
                cell_int(cell, (uint64_t)line[1].i);
            } else if (line[1].type == CELL_TEXT) {
                cell_text(out, cell, line[1].text);
            }
            break;
        }
    }
    if (name == NULL) {
        text = print_lines(&lines);
        out->nomem = out->nomem || text == NULL;
        cell_text(out, cell, text != NULL ? text : "");
        free(text);
    }
    rows_free(&lines);
    return out->nomem ? err_set(e, DUST_NOMEM, "out of memory") : DUST_OK;
}

/* ---- the module ---- */

struct aux {
    struct conn *c;
    const struct table *t;
    bool hides_packs;
};

struct vtab {
    sqlite3_vtab base; /* first */
    struct conn *c;
    const struct table *t;
    bool hides_packs;
};

struct cursor {
    sqlite3_vtab_cursor base; /* first */
    struct rows rows;
    unsigned at;
};

static int x_connect(sqlite3 *db, void *arg, int argc, const char *const *argv, sqlite3_vtab **out, char **error)
{
    struct aux *aux = arg;
    struct vtab *v;
    int rc = aux->c->lib->api->declare_vtab(db, aux->t->schema);

    (void)argc;
    (void)argv;
    (void)error;
    if (rc != SQLITE_OK) {
        return rc;
    }
    v = aux->c->lib->api->malloc(sizeof *v);
    if (v == NULL) {
        return SQLITE_NOMEM;
    }
    memset(v, 0, sizeof *v);
    v->c = aux->c;
    v->t = aux->t;
    v->hides_packs = aux->hides_packs;
    *out = &v->base;
    return SQLITE_OK;
}

static int x_best_index(sqlite3_vtab *vtab, sqlite3_index_info *info)
{
    (void)vtab;
    info->estimatedCost = 1000;
    return SQLITE_OK;
}

static int x_disconnect(sqlite3_vtab *vtab)
{
    ((struct vtab *)vtab)->c->lib->api->free(vtab);
    return SQLITE_OK;
}

static int x_open(sqlite3_vtab *vtab, sqlite3_vtab_cursor **out)
{
    struct cursor *c = calloc(1, sizeof *c);

    (void)vtab;
    if (c == NULL) {
        return SQLITE_NOMEM;
    }
    *out = &c->base;
    return SQLITE_OK;
}

static int x_close(sqlite3_vtab_cursor *cursor)
{
    rows_free(&((struct cursor *)cursor)->rows);
    free(cursor);
    return SQLITE_OK;
}

/* The host process sends the packs of --files as rows of dust_databases too. Only dust_all_databases shows them. */
static void skip_packs(struct cursor *c)
{
    enum { NAME = 1 };

    for (; ((struct vtab *)c->base.pVtab)->hides_packs && c->at < c->rows.n; c->at++) {
        const struct cell *name = &c->rows.cells[c->at * c->rows.columns + NAME];

        if (name->type != CELL_TEXT || !is_file_pack(name->text)) {
            return;
        }
    }
}

static int fail(struct vtab *v, const struct err *e)
{
    v->c->lib->api->free(v->base.zErrMsg);
    v->base.zErrMsg = v->c->lib->api->mprintf("%s", e->text);
    return sqlite_code(e->code);
}

static int x_filter(sqlite3_vtab_cursor *cursor, int number, const char *name, int argc, sqlite3_value **argv)
{
    struct cursor *c = (struct cursor *)cursor;
    struct vtab *v = (struct vtab *)cursor->pVtab;
    struct hosted *h = lookup_member(v->c);
    struct err e;
    int rv;

    (void)number;
    (void)name;
    (void)argc;
    (void)argv;
    rows_free(&c->rows);
    c->at = 0;
    if (h == NULL) {
        return SQLITE_OK; /* no member: no rows */
    }
    if (powers_check_table(v->c, v->t->name, POWERS_ALL_COLUMNS, &e) != DUST_OK) {
        return fail(v, &e);
    }
    rv = fetch(v->c, h, v->t, &c->rows, &e);
    if (rv == DUST_NOMEM) {
        return SQLITE_NOMEM;
    }
    if (rv != DUST_OK) {
        e.code = rv;
        return fail(v, &e);
    }
    skip_packs(c);
    return SQLITE_OK;
}

static int x_next(sqlite3_vtab_cursor *cursor)
{
    ((struct cursor *)cursor)->at++;
    skip_packs((struct cursor *)cursor);
    return SQLITE_OK;
}

static int x_eof(sqlite3_vtab_cursor *cursor)
{
    const struct cursor *c = (struct cursor *)cursor;

    return c->at >= c->rows.n;
}

static int x_column(sqlite3_vtab_cursor *cursor, sqlite3_context *ctx, int i)
{
    const struct cursor *c = (struct cursor *)cursor;
    struct vtab *v = (struct vtab *)cursor->pVtab;
    const sqlite3_api_routines *api = v->c->lib->api;
    const struct cell *cell = &c->rows.cells[c->at * c->rows.columns + (unsigned)i];
    struct err e;

    if (powers_check_table(v->c, v->t->name, i, &e) != DUST_OK) {
        return fail(v, &e);
    }
    switch (cell->type) {
    case CELL_INT:
        api->result_int64(ctx, cell->i);
        break;
    case CELL_TEXT:
        api->result_text(ctx, cell->text, -1, SQLITE_TRANSIENT);
        break;
    default:
        api->result_null(ctx);
    }
    return SQLITE_OK;
}

static int x_rowid(sqlite3_vtab_cursor *cursor, sqlite3_int64 *out)
{
    *out = ((struct cursor *)cursor)->at;
    return SQLITE_OK;
}

static const sqlite3_module module = {
    .iVersion = 0,
    .xCreate = NULL, /* eponymous only */
    .xConnect = x_connect,
    .xBestIndex = x_best_index,
    .xDisconnect = x_disconnect,
    .xDestroy = NULL,
    .xOpen = x_open,
    .xClose = x_close,
    .xFilter = x_filter,
    .xNext = x_next,
    .xEof = x_eof,
    .xColumn = x_column,
    .xRowid = x_rowid,
};

static int register_table(struct conn *c, const char *name, const struct table *t, bool hides_packs)
{
    struct aux *aux = malloc(sizeof *aux);

    if (aux == NULL) {
        return SQLITE_NOMEM;
    }
    *aux = (struct aux){.c = c, .t = t, .hides_packs = hides_packs};
    return c->lib->api->create_module_v2(c->db, name, &module, aux, free);
}

int tables_register(struct conn *c)
{
    const struct table *databases = table_named("dust_databases");
    int rc = register_table(c, "dust_all_databases", databases, false);

    for (size_t i = 0; rc == SQLITE_OK && i < sizeof tables / sizeof tables[0]; i++) {
        rc = register_table(c, tables[i].name, &tables[i], &tables[i] == databases);
    }
    return rc;
}
