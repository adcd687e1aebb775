#include "tools/dust/setup/program_lock.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/statement.h"
#include "tools/dust/run/lending.h"
#include "tools/dust/setup/dialog.h"
#include "vfs/util/clock.h"

#define START_RECORD_MS 10000U
#define SERVICE_START_MS 2000U

/* Takes the name of the lock from the cluster, and refuses to choose among several. Returns an exit code. */
static int choose_name(struct program_lock *p)
{
    /* The records of jobs that were interrupted stay, so those that run count first. */
    static const char sql[] =
        "WITH used AS (SELECT name, state != 'stopped' AS runs FROM temp.dust_starts WHERE kind = 'lock' "
        "UNION SELECT name, 1 FROM temp.dust_locks WHERE state = 'paused') "
        "SELECT replace(group_concat(DISTINCT name), ',', ', ') FROM used WHERE runs = (SELECT max(runs) FROM used)";
    uint64_t until_ms = clock_ms() + START_RECORD_MS;

    /* A `dust run --data` that has just started has no record yet. */
    p->claim.name = formatted("%z", one_text(p->db, sql, NULL));
    while (
        p->claim.name[0] == '\0' && lending_has_lender(sqlite3_db_filename(p->db, "main")) && clock_ms() < until_ms) {
        poll(NULL, 0, LOOK_MS);
        p->claim.name = formatted("%z", one_text(p->db, sql, NULL));
    }
    if (p->claim.name[0] == '\0') {
        return complain(EXIT_FAILED, "no member runs a program with `dust run --data` or --lock. Start that first");
    }
    if (strchr(p->claim.name, ',') != NULL) {
        return complain(EXIT_USAGE, "the cluster uses the locks %s. Name the application's with --lock", p->claim.name);
    }
    return EXIT_OK;
}

/* Waits a moment for the member's host process, because `systemctl start` returns before the member runs. */
static bool await_host(const char *first)
{
    uint64_t until_ms = clock_ms() + SERVICE_START_MS;

    while (ready_host_pid(first) == 0 && clock_ms() < until_ms) {
        poll(NULL, 0, LOOK_MS);
    }
    return ready_host_pid(first) != 0;
}

/* Connects to the running member, and finds out the name of the application's lock unless that is given. */
int program_lock_open(struct program_lock *p, const struct request *r, const char *path, const char *name)
{
    char first[REAL_PATH_SIZE];
    struct err e;
    int rv;

    *p = (struct program_lock){.claim.name = name};

    /* Opening a stopped member would start it in this process. */
    if (is_member(first_database_named(path, first)) && !await_host(first)) {
        return complain(EXIT_FAILED,
            "the member in %s is not running, or this user may not use it. Start its service first, and use sudo. "
            "If the service runs, and its directory was deleted or replaced, restart it",
            path);
    }
    rv = open_running(r, member_argument(path, (char[REAL_PATH_SIZE]){0}), &p->db);
    if (rv != EXIT_OK) {
        return rv;
    }
    p->self = (uint64_t)one_int(p->db, "SELECT dust_id()", 0);
    if (member_file_open(&p->claim.file, first, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s", e.text);
    }
    return name != NULL ? EXIT_OK : choose_name(p);
}

void program_lock_close(struct program_lock *p)
{
    member_file_close(&p->claim.file);
    sqlite3_close(p->db);
    p->db = NULL;
}

struct lock_row program_lock_row(struct program_lock *p)
{
    const struct lock_row *row = NULL;
    struct err e;

    if (member_api->read_locks(p->claim.file.f, &p->claim.seen, &e) == DUST_OK) {
        row = lock_table_find(&p->claim.seen.table, p->claim.name);
    }
    return row != NULL ? *row : (struct lock_row){.member = 0};
}

/* Reads one member's address, and the start record of its `dust run` for this lock. */
struct machine program_lock_machine(const struct program_lock *p, uint64_t member)
{
    enum { ADDRESS, IS_UP, STATE, PORTS, PROBLEM, HAS_CHECK, TOKEN, STARTUP_MS, FAILURES };
    static const char sql[] =
        "SELECT address, m.state = 'up', s.state, ports, problem, instr(private_flags, ' --health'), "
        "token, ifnull(nullif(startup_ms, ''), -1), failures FROM temp.dust_members m "
        "LEFT JOIN temp.dust_starts s ON member = id AND kind = 'lock' AND name = ? WHERE id = ?";
    struct machine m = {.id = member, .startup_ms = -1};
    sqlite3_stmt *row = NULL;

    sqlite3_prepare_v2(p->db, sql, -1, &row, NULL);
    sqlite3_bind_text(row, 1, p->claim.name, -1, SQLITE_STATIC);
    sqlite3_bind_int64(row, 2, (int64_t)member);
    if (sqlite3_step(row) == SQLITE_ROW) {
        snprintf(m.address, sizeof m.address, "%s", column_text(row, ADDRESS));
        snprintf(m.state, sizeof m.state, "%s", column_text(row, STATE));
        snprintf(m.ports, sizeof m.ports, "%s", column_text(row, PORTS));
        snprintf(m.problem, sizeof m.problem, "%s", column_text(row, PROBLEM));
        m.is_up = sqlite3_column_int(row, IS_UP) != 0;
        m.has_check = sqlite3_column_int(row, HAS_CHECK) != 0;
        m.token = (uint64_t)sqlite3_column_int64(row, TOKEN);
        m.startup_ms = sqlite3_column_int64(row, STARTUP_MS);
        m.n_failures = (unsigned)sqlite3_column_int(row, FAILURES);
    }
    sqlite3_finalize(row);
    return m;
}

const char *machine_name(const struct machine *m)
{
    return formatted("member %llu at %s", (unsigned long long)m->id, m->address);
}

const char *machine_lacks(const struct machine *m, const char *ports)
{
    unsigned port = m->has_check ? 0 : ports_find_missing(ports, m->ports);

    if (strcmp(m->state, "running") != 0 || m->startup_ms < 0) {
        return m->problem[0] != '\0' ? formatted("it does not pass its health check: %s", m->problem)
                                     : "it has not started";
    }
    if (port != 0) {
        return formatted("it does not listen on port %u%s%s", port, m->ports[0] != '\0' ? ", but on " : "", m->ports);
    }
    return NULL;
}

const char *machine_lacks_beside(const struct machine *m, const struct machine *former)
{
    const char *colon = strrchr(former->address, ':');
    size_t n = colon != NULL ? (size_t)(colon - former->address) : 0;
    bool shares_host =
        strncmp(m->address, former->address, n + 1) == 0 || strncmp(m->address, "127.", strlen("127.")) == 0;
    bool is_neighbour = shares_host && strcmp(m->address, former->address) != 0;

    /* Members that share a host cannot have the same ports. Their program then only has to listen at all. */
    return machine_lacks(m, is_neighbour && m->ports[0] != '\0' ? "" : former->ports);
}

/* A standby counts if it is about to vote, or could get the lock. */
const char *program_lock_closed_path(const struct program_lock *p)
{
    static const char sql[] = "WITH needed AS (SELECT id, address FROM temp.dust_members WHERE role = 'voter' OR id IN "
                              "(SELECT member FROM temp.dust_starts WHERE kind = 'lock' OR config != '')) "
                              "SELECT printf('member %d at %s and member %d at %s cannot reach each other. Open these "
                              "two ports to each other in "
                              "the firewall or the VPN', a.id, a.address, b.id, b.address) "
                              "FROM needed a JOIN temp.dust_reports USING (id) JOIN needed b ON b.id = unheard WHERE "
                              "is_current AND unheard_ms >= 2000";
    char *text = one_text(p->db, sql, NULL);

    return text != NULL ? formatted("%z", text) : NULL;
}
