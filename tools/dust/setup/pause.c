/* dust pause and dust resume. They change the state of the lock (vfs/format/lock_table.h), and wait for the `dust run` that acts
 * on it (tools/dust/run/run_loop.h). On the machine whose directory is handed out, `dust resume` asks `dust run` itself, which then
 * ends the pause (tools/dust/run/pause/resume_request.h).
 *
 * Invariant: a pause is not ended while its machine is up and may have changes that are not stored.
 *
 * Failure cases
 *   - The command is killed: the pause is in force or not, and the command can be repeated.
 *   - The paused machine is down: another takes over after `dust resume`, without the changes that were not stored. */
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "raft/identity/database_name.h"
#include "raft/util/smallfile.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/greeting.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/local_files.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/pause_record.h"
#include "tools/dust/common/text.h"
#include "tools/dust/host/member_state.h"
#include "tools/dust/member/subcommands.h"
#include "tools/dust/run/lending.h"
#include "tools/dust/run/pause/hand_out.h"
#include "tools/dust/run/pause/lost_state.h"
#include "tools/dust/run/pause/reopen.h"
#include "tools/dust/run/pause/resume_request.h"
#include "tools/dust/setup/addresses.h"
#include "tools/dust/setup/dialog.h"
#include "tools/dust/setup/program_lock.h"
#include "tools/dust/setup/subcommands.h"
#include "tools/dust/setup/timeout.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/clock.h"

#define FORMER_PORTS SYNC_FILE_PREFIX "former.ports" /* an address, and the ports that the program had there */
#define SETTINGS_MS 1000U
#define SERVICE_START_MS 5000U /* `systemctl start` returns before `dust run` is at work */

enum lock_change { PAUSE_HERE, PAUSE_AT_HOLDER, END_PAUSE };

static int change_lock(struct program_lock *p, const struct request *r, enum lock_change change)
{
    uint64_t until_ms = clock_ms() + timeout_ms_of(r);
    struct err e;
    int rv;

    for (;; poll(NULL, 0, LOOK_MS)) {
        rv = change == PAUSE_HERE ? claim_pause_here(&p->claim, &e)
                                  : claim_set_paused(&p->claim, change != END_PAUSE, &e);
        if (rv == DUST_OK || rv == DUST_EXISTS) {
            return rv == DUST_OK ? EXIT_OK : complain(EXIT_FAILED, "%s", e.text);
        }
        if (rv == DUST_TOOBIG || clock_ms() >= until_ms) {
            return complain(EXIT_BUSY, "cannot change the lock %s: %s", p->claim.name, e.text);
        }
    }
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

static bool is_handed_out(const struct program_lock *p)
{
    return pause_record_exists(sqlite3_db_filename(p->db, "main"));
}

/* ---- the program's ports before the pause ---- */

static struct machine find_last_run(const struct program_lock *p)
{
    static const char sql[] = "SELECT member FROM temp.dust_starts WHERE kind = 'lock' AND name = ? AND token != '' "
                              "ORDER BY CAST(token AS INTEGER) DESC";

    return program_lock_machine(p, strtoull(formatted("%z", one_text(p->db, sql, p->claim.name)), NULL, 10));
}

/* A start record loses its ports when the service restarts, as in most upgrades. So they are noted in a file until a resume
 * succeeds. A run without ports does not replace that, because it may be the upgrade that has failed. */
static void save_former_ports(const struct program_lock *p)
{
    struct machine m = find_last_run(p);
    const char *text = formatted("%s %s", m.address, m.ports);
    struct err e;

    if (m.ports[0] != '\0' &&
        smallfile_save(DATA_DIR(sqlite3_db_filename(p->db, "main")), FORMER_PORTS, text, strlen(text), &e) != DUST_OK) {
        log_warning("%s", e.text);
    }
}

/* Only the address and the ports of the result are certain to be set. `recorded` is the last run that the start records had. */
static struct machine find_former_ports(struct program_lock *p, struct machine recorded)
{
    const char *path = DATA_FILE(sqlite3_db_filename(p->db, "main"), FORMER_PORTS);
    char text[ADDRESS_TEXT_MAX + PORTS_TEXT_SIZE + 1], *ports;

    if (recorded.ports[0] != '\0' && recorded.token != program_lock_row(p).token) {
        return recorded;
    }
    if (smallfile_read(path, text, sizeof text - 1, &(size_t){0}, NULL) == DUST_OK &&
        (ports = strchr(text, ' ')) != NULL) {
        snprintf(recorded.address, sizeof recorded.address, "%.*s", (int)(ports - text), text);
        snprintf(recorded.ports, sizeof recorded.ports, "%s", ports + 1);
    }
    return recorded;
}

static void forget_former_ports(const struct program_lock *p)
{
    unlink(DATA_FILE(sqlite3_db_filename(p->db, "main"), FORMER_PORTS));
}

/* ---- pausing ---- */

/* Refuses a pause if no program uses the lock. Returns an exit code. */
static int check_may_pause(const struct program_lock *p)
{
    char *known = one_text(p->db,
        "SELECT name FROM temp.dust_starts WHERE kind = 'lock' AND name = ?1 "
        "UNION SELECT name FROM temp.dust_locks WHERE state = 'paused' AND name = ?1",
        p->claim.name);

    if (formatted("%z", known)[0] == '\0') {
        return complain(EXIT_FAILED, "no member runs a program with the lock %s. Check its name", p->claim.name);
    }
    return EXIT_OK;
}

/* Names each database of which the pause has made no copy, because another file was in its place. The operator may
 * have forgotten that file, and would take it for the cluster's data. */
static void warn_of_replaced_databases(const struct program_lock *p, const char *directory)
{
    static struct pause_record record;
    struct err e;
    bool is_known = pause_record_load(sqlite3_db_filename(p->db, "main"), &record, &e) == DUST_OK;

    for (size_t i = 0; is_known && !record.is_inherited && i < record.n_databases; i++) {
        const struct paused_database *d = &record.databases[i];

        if (d->id != 0 && d->fingerprint == 0 && d->finding == FOUND_CHANGED) {
            log_warning(
                "%s/%s was replaced before the pause, and is not what the cluster has. `dust resume` makes this file "
                "the content on all members. To keep the cluster's content, run `dust resume --use cluster`",
                directory, d->name);
        }
    }
    pause_record_clear(&record);
}

/* Can this machine have the pause? One whose program has just failed can. Otherwise it has to be ready for the lock. */
static bool is_fit(struct program_lock *p, const struct machine *self)
{
    return has_state(self, "ready") || self->n_failures != 0 || program_lock_row(p).member == p->self ||
           is_handed_out(p);
}

/* Pauses the lock on this machine, or at its holder if no `dust run` for the program is here. Returns an exit code. */
static int pause_lock(struct program_lock *p, const struct request *r)
{
    uint64_t until_ms = clock_ms() + timeout_ms_of(r);
    struct machine self = program_lock_machine(p, p->self);

    if (!lending_has_lender(sqlite3_db_filename(p->db, "main")) &&
        (has_state(&self, "") || has_state(&self, "stopped"))) {
        return change_lock(p, r, PAUSE_AT_HOLDER);
    }
    for (; !is_fit(p, &self); self = program_lock_machine(p, p->self)) {
        if (clock_ms() >= until_ms) {
            return complain(EXIT_BUSY,
                "this machine is not ready to run the application, so nothing was paused. See `dust doctor`, or "
                "run `dust pause` on another");
        }
        poll(NULL, 0, LOOK_MS);
    }
    return change_lock(p, r, PAUSE_HERE);
}

/* Marks the lock as paused, and waits until its holder has stopped the program. Returns an exit code. */
static int pause_program(struct program_lock *p, const struct request *r)
{
    int rv = check_may_pause(p);
    struct machine m;

    if (rv == EXIT_OK) {
        rv = pause_lock(p, r);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    m = await_pause(p, r, lock_table_find(&p->claim.seen.table, p->claim.name)->member);
    save_former_ports(p);
    if (!has_state(&m, "paused")) {
        return complain(EXIT_BUSY,
            "the pause is in force, but %s has not confirmed that its program has stopped. Run this again to wait "
            "longer",
            machine_name(&m));
    }
    print_line("The application is paused on %s, which is %s machine. No other takes over until `dust resume`.",
        machine_name(&m), m.id == p->self ? "this" : "another");
    if (strncmp(m.problem, NOT_PLAIN_TEXT, strlen(NOT_PLAIN_TEXT)) == 0) {
        return complain(EXIT_FAILED, "%s", m.problem);
    }
    if (m.id != p->self) {
        print_line("Copy or change the data on that machine only. Changes on this one would be undone.");
    } else if (is_handed_out(p)) {
        print_line(
            "Its databases here are plain SQLite files now. `dust resume` replicates what the directory then holds.");
        warn_of_replaced_databases(p, r->args[0]);
        if (reopen_is_partly_committed(sqlite3_db_filename(p->db, "main"))) {
            print_line(PARTLY_COMMITTED_TEXT ".");
        }
        if (one_int(p->db, "SELECT count(*) > 1 FROM temp.dust_members", 0) &&
            !one_int(p->db, OTHERS_HAVE_MAJORITY, 1)) {
            log_warning(
                "the other voters that are up have no majority without this one. Do not delete or replace dust's "
                "hidden files, whose names begin with .member or .dust");
        }
    } else {
        print_line(
            "Changes to its files are kept, but its databases are still in dust's hands. Write or replace them only "
            "with `dust exec` or `dust run`.");
    }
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

/* For a pause that has handed nothing out, as without --data. The files of databases are not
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
    bool gives_up_changes = r->use != NULL && strcmp(r->use, "cluster") == 0;

    if (m->id != p->self && greeting_listener_at(m->address) == LISTENER_WAITING) {
        return gives_up_changes
                   ? EXIT_OK
                   : complain(EXIT_FAILED,
                         "the directory of %s was replaced or emptied. To use it, run `dust resume` on that "
                         "machine. To go on without it, add `--use cluster`",
                         machine_name(m));
    }
    if (!m->is_up && (r->use == NULL || gives_up_changes)) {
        log_warning(
            "%s is down, so another member takes over, without the changes in that machine's directory. They are set "
            "aside when it returns. If it was lost during `dust resume`, only some of them are committed: check the "
            "data",
            machine_name(m));
        return EXIT_OK;
    }
    if (!has_state(m, "paused")) {
        return complain(EXIT_FAILED,
            "the application stays paused, because %s has not stored its files. Start its service, or see `dust "
            "doctor` there",
            machine_name(m));
    }
    if (r->use != NULL) {
        return complain(EXIT_FAILED, "--use works only on the paused machine, %s, while its databases are plain files",
            machine_name(m));
    }
    if (m->id == p->self) {
        return is_handed_out(p) ? EXIT_OK : keep_database_changes(p, r);
    }

    /* Only that machine can drop or adopt a changed database, so from here its report has to show none. */
    if (one_int(p->db, is_sound, 1) == 0) {
        return complain(EXIT_FAILED,
            "a database was deleted or replaced on %s. Run `dust resume` there, which keeps that", machine_name(m));
    }
    return EXIT_OK;
}

/* Watches a run that has come up. Returns why it has not lasted, or NULL. */
static const char *watch_run(struct program_lock *p, const struct machine *up, const struct machine *former)
{
    const char *lack = NULL;

    for (uint64_t until_ms = clock_ms() + WATCH_MS; lack == NULL && clock_ms() < until_ms; poll(NULL, 0, 2 * LOOK_MS)) {
        struct lock_row row = program_lock_row(p);
        struct machine m = program_lock_machine(p, up->id);

        if (row.state == LOCK_PAUSED || lock_is_moving(&row)) {
            return NULL; /* somebody else has stopped it on purpose */
        }
        lack = row.token == up->token && m.token == up->token ? machine_lacks_beside(&m, former) : "it has stopped";
    }
    for (uint64_t until_ms = clock_ms() + REPORT_MS; lack != NULL && clock_ms() < until_ms; poll(NULL, 0, LOOK_MS)) {
        struct machine m = program_lock_machine(p, up->id);

        if (m.problem[0] != '\0') {
            return formatted("%s", m.problem);
        }
    }
    return lack;
}

/* Judges a run that has come up. It is no success on another member, if the paused one was to run it. Returns an exit code. */
static int judge_run(
    struct program_lock *p, const struct machine *up, const struct machine *paused, const struct machine *former)
{
    const char *lack = watch_run(p, up, former);
    struct machine m;

    if (lack != NULL) {
        return complain(EXIT_FAILED, "the pause is over, but the application has failed on %s: %s. See `dust doctor`",
            machine_name(up), lack);
    }
    print_line("The application runs on %s.", machine_name(up));
    forget_former_ports(p);
    if (up->id == paused->id || !paused->is_up || !has_state(paused, "paused")) {
        return EXIT_OK;
    }
    m = program_lock_machine(p, paused->id);
    return complain(EXIT_FAILED, "it has not stayed on %s, where it was paused%s%s. See `dust doctor` there",
        machine_name(paused), m.problem[0] != '\0' ? ", because " : "", m.problem);
}

/* Waits until the application is up, by the rule of `dust rehearse`. `last` is its last run before the resume, if that is known. */
static int await_start(
    struct program_lock *p, const struct request *r, const struct machine *paused, struct machine last)
{
    const char *lack = "no member has taken the lock";
    uint64_t resume_token = program_lock_row(p).token;
    struct machine former = find_former_ports(p, last);

    for (uint64_t until_ms = clock_ms() + timeout_ms_of(r); clock_ms() < until_ms; poll(NULL, 0, 2 * LOOK_MS)) {
        struct lock_row row = program_lock_row(p);
        struct machine m = program_lock_machine(p, row.member);

        /* The token tells the record of this run from that of an earlier one. */
        if (m.is_up && m.token == row.token && (lack = machine_lacks_beside(&m, &former)) == NULL) {
            return judge_run(p, &m, paused, &former);
        }

        /* The record lags, so it may only now show a run from before the pause. A refusal to resume is no run, and
         * leaves the token as it was. */
        m = program_lock_machine(p, paused->id);
        if (m.token < resume_token && row.state != LOCK_PAUSED) {
            continue;
        }

        /* A new failure on the paused machine ends the wait, because the operator's change may be its cause. */
        if (m.n_failures != 0 && m.n_failures != paused->n_failures && m.problem[0] != '\0') {
            lack = formatted("%s", m.problem);
            break;
        }
    }
    if (program_lock_row(p).state == LOCK_PAUSED) {
        return complain(
            EXIT_FAILED, "the application stays paused: %s. Run `dust resume` on %s", lack, machine_name(paused));
    }

    /* A version that keeps running without the ports is reported once, because it may be meant to. */
    if (program_lock_machine(p, paused->id).n_failures == 0) {
        forget_former_ports(p);
    }
    return complain(EXIT_FAILED, "the pause is over, but the application has not come up: %s. See `dust doctor`", lack);
}

/* Ends the pause once that loses nothing, and waits until the application is up. Returns an exit code. */
static int resume_program(struct program_lock *p, const struct request *r)
{
    struct machine m, last;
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
    last = find_last_run(p);
    rv = check_may_resume(p, r, &m);
    if (rv == EXIT_OK) {
        rv = change_lock(p, r, END_PAUSE);
    }
    return rv == EXIT_OK ? await_start(p, r, &m, last) : rv;
}

/* ---- asking `dust run` ---- */

/* Does a member run here that has nothing to collect? A new one may yet find that it has, until it has followed the files.
 * A copy that the others will refuse never catches up. */
static bool runs_as_usual(const char *first)
{
    static struct member_state state;

    member_state_init(&state, first);
    member_state_look(&state, first, NULL);
    if (!member_state_is_ready(&state)) {
        return false;
    }

    /* `dust run --data` writes its settings just after it has joined. */
    for (unsigned ms = 0; ms < SETTINGS_MS && !local_files_has_data_flag(first); ms += LOOK_MS) {
        poll(NULL, 0, LOOK_MS);
    }
    if (!local_files_has_data_flag(first)) {
        return true;
    }
    return access(DATA_FILE(first, formatted(FLUSH_SOCKET, 0U)), F_OK) == 0 && !pause_record_exists(first);
}

/* Does a member run here whose first database is the application's? */
static bool never_hands_out(const char *directory)
{
    char first[REAL_PATH_SIZE];

    return !is_directory_member(first_database_named(directory, first)) && ready_host_pid(first) != 0;
}

/* Offers the request until `dust run` has answered it, or has no use for it. */
static enum resume_outcome offer_request(
    const struct request *r, const char *first, int listener, enum resume_choice choice, struct err *refusal)
{
    enum resume_outcome outcome = RESUME_UNHEARD;
    uint64_t heard_ms = clock_ms();

    while (outcome < RESUME_DONE && !runs_as_usual(first)) {
        enum resume_outcome news = resume_serve(listener, choice, LOOK_MS, refusal);
        bool is_joining = is_member(first) && !local_files_has_data_flag(first);
        bool is_expected = outcome != RESUME_UNHEARD || is_joining || lending_has_lender(first);

        if (news != RESUME_UNHEARD) {
            outcome = news;
            heard_ms = clock_ms();
        } else if (clock_ms() - heard_ms >= (is_expected ? timeout_ms_of(r) : SERVICE_START_MS)) {
            return outcome;
        }
    }
    return outcome == RESUME_UNDER_WAY ? RESUME_DONE : outcome;
}

/* Sets *has_resumed if `dust run` has ended the pause. Returns an exit code. */
static int ask_dust_run(const struct request *r, enum resume_choice choice, bool *has_resumed)
{
    const char *directory = r->args[0];
    const char *first = formatted("%s/" DIRECTORY_MEMBER, real_path(directory, (char[REAL_PATH_SIZE]){0}));
    enum resume_outcome outcome;
    struct err refusal;
    int listener;

    if (access(directory, F_OK) != 0 && errno == ENOENT) {
        return complain(
            EXIT_NO_MEMBER, "%s does not exist. Check the path, or put the directory back first", directory);
    }
    listener = never_hands_out(directory) || runs_as_usual(first) ? -1 : resume_listen(directory);
    if (listener < 0) {
        return EXIT_OK;
    }
    outcome = offer_request(r, first, listener, choice, &refusal);
    resume_stop_listening(listener, directory);
    *has_resumed = outcome == RESUME_DONE;
    if (outcome == RESUME_REFUSED) {
        return complain(EXIT_FAILED, "%s", refusal.text);
    }
    if (outcome == RESUME_UNDER_WAY) {
        return complain(EXIT_BUSY,
            "the member has not come back yet, and the log of `dust run` says why. Run this again to wait longer. "
            "Check that its --join lists the other members. If they have no majority without this one, start those "
            "that are down, or run `dust recover --in-place` on one that has its data");
    }
    return EXIT_OK;
}

static int read_choice(const struct request *r, enum resume_choice *out)
{
    *out = USE_CHECKED;
    if (r->use == NULL) {
        return EXIT_OK;
    }
    if (strcmp(r->use, "directory") != 0 && strcmp(r->use, "cluster") != 0) {
        return complain(EXIT_USAGE, "--use takes `directory` or `cluster`, not '%s'", r->use);
    }
    *out = strcmp(r->use, "cluster") == 0 ? USE_CLUSTER : USE_DIRECTORY;
    return EXIT_OK;
}

int run_resume(struct request *r)
{
    static struct program_lock p;
    enum resume_choice choice;
    bool has_resumed = false;
    int rv = read_choice(r, &choice);

    if (rv == EXIT_OK) {
        rv = ask_dust_run(r, choice, &has_resumed);
    }
    if (rv == EXIT_OK) {
        rv = program_lock_open(&p, r, r->args[0], r->lock);
    }
    if (rv == EXIT_OK && has_resumed && program_lock_row(&p).state != LOCK_PAUSED) {
        struct machine self = program_lock_machine(&p, p.self);

        /* With the cluster's data, the program need not have moved here. */
        snprintf(self.state, sizeof self.state, "%s", choice != USE_CLUSTER ? "paused" : "");
        rv = await_start(&p, r, &self, find_last_run(&p));
    } else if (rv == EXIT_OK) {
        rv = resume_program(&p, r);
    }
    program_lock_close(&p);
    return rv;
}
