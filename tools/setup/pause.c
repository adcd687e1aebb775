/* dust pause and dust resume. They only change the state of the lock (vfs/format/lock_table.h), and wait for the `dust run` that
 * acts on it (tools/run/run_loop.h).
 *
 * Invariant: a pause is not ended while its machine is up and may have changes that are not stored.
 *
 * Failure cases
 *   - A member runs a release before 0.6.0: it would ignore the pause, which is therefore refused.
 *   - The command is killed: the pause is in force or not, and the command can be repeated.
 *   - The paused machine is down: another takes over after `dust resume`, without the changes that were not stored. */
#include <errno.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/common/text.h"
#include "tools/dust/connect.h"
#include "tools/dust/query.h"
#include "tools/dust/subcommands.h"
#include "tools/setup/dialog.h"
#include "tools/setup/program_lock.h"
#include "tools/setup/subcommands.h"
#include "vfs/util/clock.h"
#include "vfs/util/sync_names.h"

static int set_paused(struct program_lock *p, const struct request *r, bool is_paused)
{
    uint64_t until_ms = clock_ms() + timeout_ms_of(r);
    struct err e;
    int rv;

    while ((rv = claim_set_paused(&p->claim, is_paused, &e)) != DUST_OK && rv != DUST_TOOBIG && clock_ms() < until_ms) {
        poll(NULL, 0, LOOK_MS);
    }
    return rv == DUST_OK ? EXIT_OK : complain(EXIT_BUSY, "cannot change the lock %s: %s", p->claim.name, e.text);
}

static bool has_state(const struct machine *m, const char *state)
{
    return strcmp(m->state, state) == 0;
}

/* Waits until the holder has stopped its program, and watches the files. It does not wait for one that is down or stopped. */
static struct machine await_pause(struct program_lock *p, const struct request *r, uint64_t holder)
{
    uint64_t until_ms = clock_ms() + timeout_ms_of(r);
    struct machine m = program_lock_machine(p, holder);

    while (m.is_up && !has_state(&m, "paused") && !has_state(&m, "stopped") && clock_ms() < until_ms) {
        poll(NULL, 0, LOOK_MS);
        m = program_lock_machine(p, holder);
    }
    return m;
}

/* ---- pausing ---- */

/* Refuses a pause if no program uses the lock, or a member is too old to obey it. Returns an exit code. */
static int check_may_pause(const struct program_lock *p)
{
    static const char older[] = "SELECT group_concat(address, ', ') FROM temp.dust_members "
                                "WHERE version GLOB '0.[1-5].*' OR version IS NULL";
    const char *addresses = formatted("%z", one_text(p->db, older, NULL));
    char *known = one_text(p->db, "SELECT name FROM temp.dust_starts WHERE kind = 'lock' AND name = ?", p->claim.name);

    if (formatted("%z", known)[0] == '\0') {
        return complain(EXIT_FAILED, "no member runs a program with the lock %s. Check its name", p->claim.name);
    }
    if (addresses[0] != '\0') {
        return complain(EXIT_FAILED,
            "a pause needs dust 0.6.0 on every member, and %s is not known to have it. Upgrade and start that",
            addresses);
    }
    return EXIT_OK;
}

/* Marks the lock as paused, and waits until its holder has stopped the program. Returns an exit code. */
static int pause_program(struct program_lock *p, const struct request *r)
{
    int rv = check_may_pause(p);
    struct machine m;

    if (rv == EXIT_OK) {
        rv = set_paused(p, r, true);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    m = await_pause(p, r, lock_table_find(&p->claim.seen.table, p->claim.name)->member);
    if (!has_state(&m, "paused")) {
        return complain(EXIT_BUSY,
            "the pause is in force, but %s has not confirmed that its program has stopped. Run this again to wait "
            "longer",
            machine_name(&m));
    }
    print_line("The application is paused on %s, which is %s machine. No other takes over until `dust resume`.",
        machine_name(&m), m.id == p->self ? "this" : "another");
    print_line(
        "Changes in its directory on that machine are kept. Run commands that write a database with `dust exec`.");
    return EXIT_OK;
}

int run_pause(struct request *r)
{
    static struct program_lock p;
    int rv = program_lock_open(&p, r, r->args[0], r->lock);

    if (rv == EXIT_OK) {
        rv = pause_program(&p, r);
    }
    program_lock_close(&p);
    return rv;
}

/* ---- resuming ---- */

/* Makes the cluster take over what the operator has done to one database's file. The files of databases are not
 * watched. So one that the operator has deleted is dropped now, and one that was replaced is adopted. The member looks
 * at a file when it is opened. */
static int keep_database_change(const struct program_lock *p, const struct request *r, const char *path)
{
    struct request one = {.command = r->command, .timeout_ms = r->timeout_ms, .n = 1, .args = (char *[]){(char *)path}};
    sqlite3 *db = NULL;
    int rc;

    if (access(path, F_OK) != 0 && errno == ENOENT) {
        return run_drop(&one);
    }
    rc = open_in_member(sqlite3_db_filename(p->db, "main"), path, &db);
    sqlite3_close(db);
    return rc == SQLITE_OK ? EXIT_OK : run_adopt(&one);
}

static int keep_database_changes(const struct program_lock *p, const struct request *r)
{
    static const char next[] = "SELECT min(path) FROM temp.dust_all_databases WHERE id != 0 AND path > ?";
    int rv = EXIT_OK;

    for (const char *path = ""; rv == EXIT_OK && (path = formatted("%z", one_text(p->db, next, path)))[0] != '\0';) {
        if (!is_file_store(path)) {
            rv = keep_database_change(p, r, path);
        }
    }
    return rv == EXIT_OK ? rv : complain(rv, "the application stays paused");
}

/* Refuses to end the pause while changes on the paused machine `m` would be lost. On that machine itself, it keeps
 * them. Returns an exit code. */
static int check_may_resume(const struct program_lock *p, const struct request *r, const struct machine *m)
{
    const char *is_sound = formatted(
        "SELECT condition NOT IN ('database missing', 'database blocked') FROM temp.dust_reports WHERE id = %llu",
        m->id);

    if (!m->is_up) {
        log_warning(
            "%s is down, so another member takes over. Changes that it had not stored are set aside when it returns",
            machine_name(m));
        return EXIT_OK;
    }
    if (!has_state(m, "paused")) {
        return complain(EXIT_FAILED,
            "the application stays paused, because %s has not stored its files. Start its service, or see `dust "
            "doctor` there",
            machine_name(m));
    }
    if (m->id == p->self) {
        return keep_database_changes(p, r);
    }

    /* Only that machine can drop or adopt a changed database, so from here its report has to show none. */
    if (one_int(p->db, is_sound, 1) == 0) {
        return complain(EXIT_FAILED,
            "a database was deleted or replaced on %s. Run `dust resume` there, which keeps that", machine_name(m));
    }
    return EXIT_OK;
}

/* Waits until the application is up. It may start on any member, if it fails where it was paused. */
static int await_start(struct program_lock *p, const struct request *r, const struct machine *paused)
{
    const char *lack = "no member has taken the lock";

    for (uint64_t until_ms = clock_ms() + timeout_ms_of(r); clock_ms() < until_ms; poll(NULL, 0, 2 * LOOK_MS)) {
        struct lock_row row = program_lock_row(p);
        struct machine m = program_lock_machine(p, row.member);

        /* The token tells the record of this run from that of an earlier one. */
        if (m.is_up && m.token == row.token && (lack = machine_lacks(&m, "")) == NULL) {
            print_line("The application runs on %s.", machine_name(&m));
            return EXIT_OK;
        }

        /* A new failure on the paused machine ends the wait, because the operator's change may be its cause. */
        m = program_lock_machine(p, paused->id);
        if (m.n_failures > paused->n_failures && m.problem[0] != '\0') {
            lack = formatted("%s", m.problem);
            break;
        }
    }
    return complain(EXIT_FAILED, "the pause is over, but the application has not come up: %s. See `dust doctor`", lack);
}

/* Ends the pause once that loses nothing, and waits until the application is up. Returns an exit code. */
static int resume_program(struct program_lock *p, const struct request *r)
{
    struct machine m;
    int rv;

    /* The pause may have been committed a moment ago, on another member. */
    if (sqlite3_exec(p->db, "PRAGMA dust_consistency = linearizable; PRAGMA schema_version;" STALE, NULL, NULL, NULL) !=
        SQLITE_OK) {
        return complain_sql(p->db, NULL);
    }
    if (program_lock_row(p).state != LOCK_PAUSED) {
        print_line("The application is not paused.");
        return EXIT_OK;
    }
    m = await_pause(p, r, program_lock_row(p).member);
    rv = check_may_resume(p, r, &m);
    if (rv == EXIT_OK) {
        rv = set_paused(p, r, false);
    }
    return rv == EXIT_OK ? await_start(p, r, &m) : rv;
}

int run_resume(struct request *r)
{
    static struct program_lock p;
    int rv = program_lock_open(&p, r, r->args[0], r->lock);

    if (rv == EXIT_OK) {
        rv = resume_program(&p, r);
    }
    program_lock_close(&p);
    return rv;
}
