#include "tests/sim/tenants.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/identity/database_name.h"
#include "tests/sim/client.h"
#include "tests/sim/coverage.h"
#include "tests/sim/files_impl.h"
#include "tests/sim/machine.h"
#include "tests/sim/sched.h"
#include "tests/sim/tenants_history.h"
#include "tests/sim/world.h"
#include "vfs/file/file.h"
#include "vfs/format/mark.h"

#define END_NS (120 * S_NS)
#define TEXT_SIZE 700
#define N(x) (unsigned long long)(x)
#define TABLE "CREATE TABLE IF NOT EXISTS t(place INTEGER PRIMARY KEY, tx, pad)"

bool tenants_are_used;

static const char *const names[TENANT_NAMES] = {"a.db", "b.db", "c.db", "sub/d.db", "sub/e.db", "box/d.db", "box/e.db"};

/* The first name in each of the two directories, and how many they have. */
enum { IN_SUB = 3, IN_BOX = 5, PER_DIRECTORY = 2 };

static struct {
    unsigned n_names, n_clients;
    unsigned drops, imports, renames, replacements; /* of 10,000 rounds */
    uint64_t think_ns, pad;
    unsigned n_running[MACHINES_MAX + 1];
    uint64_t last_ids[MACHINES_MAX + 1][TENANT_NAMES];
    unsigned n_ended, pass;
    char complaint[TEXT_SIZE + 64];
} habits;

struct connection {
    struct machine *machine;
    unsigned name;
    sqlite3 *db;
    uint64_t id, begun;
    uint64_t version, list; /* see tenants_list_seen */
};

static const char *path_of(const struct machine *m, unsigned name, const char *suffix, char out[FILES_PATH_MAX])
{
    snprintf(out, FILES_PATH_MAX, "/sim/%u/%s%s", m->number, names[name], suffix);
    return out;
}

static bool complain(const struct connection *c, const char *text)
{
    say(2, "m%u: %s: %s", c->machine->number, names[c->name], text);
    snprintf(habits.complaint, sizeof habits.complaint, "m%u: %s: %s", c->machine->number, names[c->name], text);
    return false;
}

/* ---- files that users put there, and take away ---- */

static void put_plain_file(struct machine *m, unsigned name)
{
    char path[FILES_PATH_MAX], dir[FILES_PATH_MAX], sql[160];
    sqlite3_int64 size = 0;
    uint8_t *bytes;
    struct file *f;
    sqlite3 *db;

    snprintf(sql, sizeof sql, "PRAGMA page_size=%u; " TABLE "; CREATE TABLE own AS SELECT randomblob(%llu)",
        chance(5000) ? 1024 : 512, N(chance_below(9000)));
    sqlite3_open(":memory:", &db);
    sqlite3_exec(db, sql, NULL, NULL, NULL);
    bytes = sqlite3_serialize(db, "main", &size, 0);
    sqlite3_close(db);
    if (bytes != NULL && file_find(m, path_of(m, name, "", path)) == NULL &&
        file_find(m, path_of(m, name, "-dust", dir)) == NULL && strchr(names[name], '/') == NULL) {
        f = file_new(path);
        file_store(f, 0, bytes, (size_t)size);
        file_flush(f);
        name_change(m, path, f);
        names_flush(&m->files, m->files.n_changes);
        cover(COVERED_IMPORT, true);
    }
    sqlite3_free(bytes);
}

/* Does what the error says. */
static void move_away(struct machine *m, unsigned name)
{
    char path[FILES_PATH_MAX];
    size_t size;
    const uint8_t *bytes = files_content(m, path_of(m, name, "", path), &size);

    if (size >= HEADER_SIZE && mark_read(bytes, NULL) == MARK_NONE) {
        name_change(m, path, NULL);
        cover(COVERED_CONFLICT, true);
    }
}

static void remove_dropped_files(struct machine *m)
{
    char path[FILES_PATH_MAX];

    for (unsigned i = m->files.n_now; i-- > 0 && m->files.n_now > FILES_NAMES_MAX / 2;) {
        if (strstr(m->files.now[i].path, DROPPED_SUFFIX) != NULL) {
            memcpy(path, m->files.now[i].path, sizeof path);
            name_change(m, path, NULL);
        }
    }
}

void tenants_damage(struct machine *m)
{
    char path[FILES_PATH_MAX];
    size_t size;
    const uint8_t *bytes = files_content(m, path_of(m, (unsigned)chance_below(habits.n_names), "", path), &size);

    if (size < HEADER_SIZE || mark_read(bytes, NULL) != MARK_DUST) {
        return;
    }
    if (chance(5000)) {
        files_decay(m, path);
    } else {
        say(1, "m%u: %s is deleted", m->number, path);
        name_change(m, path, NULL);
    }
}

/* ---- one connection ---- */

static bool connect_to(struct connection *c, int flags)
{
    char uri[256], path[FILES_PATH_MAX], text[TEXT_SIZE] = "";
    sqlite3_file *file = NULL;

    snprintf(uri, sizeof uri, "file:%s?vfs=dust&member=%s&consistency=linearizable",
        path_of(c->machine, c->name, "", path), c->machine->path);
    c->begun = tenants_now();
    if (sqlite3_open_v2(uri, &c->db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_URI | flags, NULL) != SQLITE_OK ||
        sqlite3_busy_timeout(c->db, 500) != SQLITE_OK || !client_ask(c->db, "PRAGMA user_version", text, sizeof text)) {
        if (strstr(sqlite3_errmsg(c->db), "move this file away") != NULL ||
            strstr(text, "move this file away") != NULL) {
            move_away(c->machine, c->name);
        }
        return complain(c, text[0] != '\0' ? text : sqlite3_errmsg(c->db));
    }
    sqlite3_file_control(c->db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&file);
    if (file_of(file) == NULL) {
        return complain(c, "it is a plain database");
    }
    c->id = file_of(file)->db->id;
    c->version = strtoull(text, NULL, 10);
    tenants_opened(c->name, c->id, c->begun);
    c->list = tenants_list_seen(c->id, c->version, c->begun);
    return true;
}

/* Begins a transaction, in which the database still has the connection's list. */
static bool begin(struct connection *c, const char *sql)
{
    char text[TEXT_SIZE] = "";

    if (sqlite3_exec(c->db, sql, NULL, NULL, NULL) != SQLITE_OK) {
        return complain(c, sqlite3_errmsg(c->db));
    }
    if (habits.replacements != 0 &&
        (!client_ask(c->db, "PRAGMA user_version", text, sizeof text) || strtoull(text, NULL, 10) != c->version)) {
        sqlite3_exec(c->db, "ROLLBACK", NULL, NULL, NULL);
        return complain(c, text);
    }
    return true;
}

static bool select_rows(struct connection *c, uint64_t least)
{
    uint64_t count = 0;
    sqlite3_stmt *stmt = NULL;
    int rc = sqlite3_prepare_v2(c->db, "SELECT place, tx FROM t ORDER BY place", -1, &stmt, NULL);

    if (rc == SQLITE_ERROR && strstr(sqlite3_errmsg(c->db), "no such table") != NULL) {
        return least == 0 ||
               complain(c, "it has no table"); /* SQLite may keep its schema if it cannot read a new one */
    }
    while (stmt != NULL && (rc = sqlite3_step(stmt)) == SQLITE_ROW) {
        if ((uint64_t)sqlite3_column_int64(stmt, 0) != ++count) {
            violation("m%u: database %llu lacks the row %llu", c->machine->number, N(c->id), N(count));
        }
        tenants_row_read(c->list, count, (uint64_t)sqlite3_column_int64(stmt, 1));
    }
    if (rc == SQLITE_DONE && count < least) {
        violation("m%u: database %llu has %llu rows, and %llu were acknowledged", c->machine->number, N(c->id),
            N(count), N(least));
    }
    if (rc != SQLITE_DONE) {
        complain(c, sqlite3_errmsg(c->db));
    }
    sqlite3_finalize(stmt);
    return rc == SQLITE_DONE;
}

static bool read_rows(struct connection *c)
{
    uint64_t least = tenants_acknowledged(c->list);
    bool is_well = begin(c, "BEGIN") && select_rows(c, least);

    sqlite3_exec(c->db, "ROLLBACK", NULL, NULL, NULL);
    return is_well;
}

static bool write_row(struct connection *c)
{
    uint64_t least = tenants_acknowledged(c->list), tx = tenants_begin_write(c->list), place;
    char sql[200];
    int rc;

    if (!begin(c, "BEGIN IMMEDIATE")) {
        return false;
    }
    snprintf(sql, sizeof sql, TABLE "; INSERT INTO t(tx, pad) VALUES (%llu, randomblob(%llu))", N(tx),
        N(chance(2000) ? chance_below(habits.pad) : 8));
    rc = sqlite3_exec(c->db, sql, NULL, NULL, NULL);
    place = (uint64_t)sqlite3_last_insert_rowid(c->db);
    if (rc != SQLITE_OK) {
        complain(c, sqlite3_errmsg(c->db));
        tenants_write_refused(tx);
    } else if ((rc = sqlite3_exec(c->db, "COMMIT", NULL, NULL, NULL)) != SQLITE_OK) {
        if (rc == SQLITE_BUSY) {
            tenants_write_refused(tx);
        }
        complain(c, sqlite3_errmsg(c->db));
    } else if (place <= least) {
        violation("m%u: database %llu gets row %llu, after %llu were acknowledged", c->machine->number, N(c->id),
            N(place), N(least));
    } else {
        say(2, "m%u: database %llu: row %llu is tx %llu", c->machine->number, N(c->id), N(place), N(tx));
        cover(COVERED_ADDED_WRITE, true);
        trace('W', c->id, place);
    }
    if (rc == SQLITE_OK) {
        tenants_write_acknowledged(c->list, place, tx);
    }
    sqlite3_exec(c->db, "ROLLBACK", NULL, NULL, NULL);
    return rc == SQLITE_OK;
}

/* Puts another database in its place, in one transaction. */
static void replace(struct connection *c)
{
    uint64_t begun = tenants_now(), tx = tenants_begin_write(c->id);
    char sql[200], page_size[TEXT_SIZE];
    sqlite3_backup *backup;
    sqlite3 *source;

    if (!client_ask(c->db, "PRAGMA page_size", page_size, sizeof page_size)) {
        return;
    }
    snprintf(sql, sizeof sql,
        "PRAGMA page_size=%.8s; PRAGMA user_version=%llu; " TABLE "; CREATE TABLE own AS SELECT randomblob(%llu)",
        page_size, N(tx), N(chance_below(habits.pad)));
    sqlite3_open(":memory:", &source);
    sqlite3_exec(source, sql, NULL, NULL, NULL);
    backup = sqlite3_backup_init(c->db, "main", source, "main");
    if (backup != NULL && sqlite3_backup_step(backup, -1) == SQLITE_DONE) {
        say(1, "m%u: database %llu is replaced by tx %llu", c->machine->number, N(c->id), N(tx));
        tenants_replaced(c->id, tx, begun);
        cover(COVERED_REPLACEMENT, true);
    }
    sqlite3_backup_finish(backup);
    sqlite3_close(source);
}

static bool has_had_no_effect(const char *error)
{
    return strstr(error, "has no database") != NULL || strstr(error, "cannot be renamed to") != NULL;
}

/* Renames `n` names, each to the one that lies as far behind `to`. */
static bool ask_rename(struct machine *m, const char *sql, unsigned from, unsigned to, unsigned n)
{
    uint64_t begun = tenants_now();
    char text[TEXT_SIZE];
    bool is_done;
    sqlite3 *db;

    if (client_open(m, "", &db, text, sizeof text) != SQLITE_OK) {
        return false;
    }
    for (unsigned i = 0; i < n; i++) {
        tenants_rename_begins(from + i, to + i);
    }
    is_done = client_ask(db, sql, text, sizeof text);
    for (unsigned i = 0; i < n && (is_done || has_had_no_effect(text)); i++) {
        tenants_rename_ends(from + i, to + i, begun, is_done);
    }
    say(1, "m%u: %s: %s", m->number, sql, text);
    sqlite3_close(db);
    return is_done;
}

/* A directory, or a chain of databases of which each takes the name of the one before. */
static void rename_some(struct machine *m, unsigned from)
{
    unsigned to = (unsigned)chance_below(habits.n_names);
    char sql[64];

    if (habits.n_names == TENANT_NAMES && chance(4000)) {
        bool is_back = chance(5000);

        cover(COVERED_DIRECTORY_RENAME,
            ask_rename(m, is_back ? "SELECT dust_rename('box', 'sub')" : "SELECT dust_rename('sub', 'box')",
                is_back ? IN_BOX : IN_SUB, is_back ? IN_SUB : IN_BOX, PER_DIRECTORY));
        return;
    }
    for (unsigned left = (unsigned)chance_between(1, 3); left > 0 && from != to && !world.healing; left--) {
        snprintf(sql, sizeof sql, "SELECT dust_rename('%s', '%s')", names[from], names[to]);
        if (!ask_rename(m, sql, from, to, 1)) {
            return;
        }
        cover(COVERED_RENAME, true);
        to = from; /* which is free now */
        from = (unsigned)chance_below(habits.n_names);
    }
}

static void drop(struct machine *m, unsigned name)
{
    char sql[64], text[TEXT_SIZE];
    sqlite3 *db;

    if (client_open(m, "", &db, text, sizeof text) != SQLITE_OK) {
        return;
    }
    snprintf(sql, sizeof sql, "SELECT dust_drop('%s')", names[name]);
    tenants_drop_begins(name);
    if (client_ask(db, sql, text, sizeof text)) {
        tenants_dropped(strtoull(text, NULL, 10));
        cover(COVERED_DROP, true);
    } else if (has_had_no_effect(text)) {
        tenants_dropped(0);
    }
    say(1, "m%u: %s: %s", m->number, sql, text);
    sqlite3_close(db);
}

/* ---- clients ---- */

/* If every name had a database, none could be renamed. */
static bool may_create(unsigned name)
{
    return habits.renames == 0 || (name != 0 && name < IN_BOX && chance(3000));
}

static void run_client(void *arg)
{
    struct machine *m = arg;

    while (!world.healing) {
        struct connection c = {.machine = m, .name = (unsigned)chance_below(habits.n_names)};
        bool is_well;

        remove_dropped_files(m);
        if (chance(habits.drops)) {
            drop(m, c.name);
            continue;
        }
        if (chance(habits.renames)) {
            rename_some(m, c.name);
            task_sleep(chance_between(MS_NS, habits.think_ns));
            continue;
        }
        if (chance(habits.imports)) {
            put_plain_file(m, c.name);
        }
        is_well = connect_to(&c, may_create(c.name) ? SQLITE_OPEN_CREATE : 0);
        for (uint64_t left = chance_below(8); is_well && left > 0 && !world.healing; left--) {
            is_well = chance(6500) ? write_row(&c) : read_rows(&c);
            task_sleep(chance_below(habits.think_ns / 4 + 1));
        }
        if (is_well && !world.healing && chance(habits.replacements)) {
            replace(&c);
        }
        sqlite3_close(c.db);
        task_sleep(chance_between(MS_NS, habits.think_ns + (is_well ? MS_NS : 50 * MS_NS)));
    }
    habits.n_running[m->number]--;
}

void tenants_vary(void)
{
    static const uint64_t thinks_ms[] = {10, 60, 300, 900};

    habits.renames = chance(2500) ? 0 : chance(5000) ? 1000 : 3500;
    habits.replacements = chance(4000) ? 0 : 2000;
    habits.n_names = (unsigned)(habits.renames == 0 ? chance_between(1, IN_BOX)
                                : chance(5000)      ? chance_between(2, IN_BOX)
                                                    : TENANT_NAMES);
    habits.n_clients = (unsigned)chance_between(1, 2);
    habits.drops = chance(3000) ? 0 : chance(5000) ? 300 : 1500;
    habits.imports = chance(4000) ? 0 : 4000;
    habits.think_ns = thinks_ms[chance_below(4)] * MS_NS;
    habits.pad = chance(3000) ? 20000 : 1500;
    client_habits.think_ns += 50 * MS_NS; /* the first database leaves the others some room */
}

void tenants_spawn(struct machine *m)
{
    habits.n_running[m->number] = habits.n_clients;
    for (unsigned i = 0; i < habits.n_clients; i++) {
        task_spawn(m, "tenant", run_client, m);
    }
}

/* ---- the end ---- */

/* The first pass writes on every machine. The second reads, and brings the files up to date. */
static bool visit(struct connection *c)
{
    char text[TEXT_SIZE];

    if (!connect_to(c, SQLITE_OPEN_CREATE) || (habits.pass == 0 && !write_row(c)) || !read_rows(c)) {
        return false;
    }
    if (!client_ask(c->db, "PRAGMA integrity_check", text, sizeof text) || strcmp(text, "ok") != 0 ||
        !client_ask(c->db, "SELECT dust_checkpoint()", text, sizeof text)) {
        return complain(c, text); /* a page that has decayed is yet to be repaired */
    }
    habits.last_ids[c->machine->number][c->name] = c->id;
    return true;
}

static void visit_all(void *arg)
{
    for (unsigned name = 0; name < habits.n_names;) {
        struct connection c = {.machine = arg, .name = name};
        bool is_done = visit(&c);

        sqlite3_close(c.db);
        name += is_done;
        task_sleep(is_done ? 0 : 100 * MS_NS);
    }
    habits.n_ended++;
}

static bool has_clients(void)
{
    for (unsigned i = 1; i <= n_machines; i++) {
        if (habits.n_running[i] != 0) {
            return true;
        }
    }
    return false;
}

static void compare_files(unsigned name)
{
    char path[FILES_PATH_MAX];
    size_t size, other_size;
    const uint8_t *one = files_content(&machines[1], path_of(&machines[1], name, "", path), &size);

    for (unsigned i = 2; i <= n_machines; i++) {
        const uint8_t *other = files_content(&machines[i], path_of(&machines[i], name, "", path), &other_size);

        if (habits.last_ids[i][name] != habits.last_ids[1][name] || size != other_size || size <= HEADER_SIZE ||
            memcmp(one + HEADER_SIZE, other + HEADER_SIZE, size - HEADER_SIZE) != 0) {
            violation("the files %s of m1 and m%u differ at the end", names[name], i);
        }
    }
}

void tenants_check_end(void)
{
    uint64_t until = world.now_ns + END_NS;

    for (habits.pass = 0; habits.pass < 2; habits.pass++) {
        while (has_clients() && world.now_ns < until) {
            task_sleep(20 * MS_NS);
        }
        habits.n_ended = 0;
        for (unsigned i = 1; i <= n_machines; i++) {
            task_spawn(&machines[i], "last tenant", visit_all, &machines[i]);
        }
        while (habits.n_ended < n_machines) {
            if (world.now_ns > until) {
                stuck("an added database cannot be used after the end of all faults: %s", habits.complaint);
            }
            task_sleep(20 * MS_NS);
        }
    }
    tenants_check_last(habits.last_ids[1], habits.n_names);
    for (unsigned name = 0; name < habits.n_names; name++) {
        compare_files(name);
    }
}
