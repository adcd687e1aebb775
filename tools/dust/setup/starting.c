#include "tools/dust/setup/starting.h"

#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>

#include "raft/util/smallfile.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/text.h"
#include "tools/dust/host/promotion.h"
#include "tools/dust/setup/dialog.h"
#include "tools/dust/setup/program_lock.h"
#include "tools/dust/setup/timeout.h"
#include "tools/dust/setup/unit_commands.h"
#include "vfs/util/clock.h"

#define SERVICE_LOOK_MS 250
#define STEADY_MS 3000U         /* a program that crashes right after its start has not started */
#define WORK_BYTES (256U << 10) /* a member that writes so much between two looks is still copying or importing */
#define DEAD_MS 20000           /* a voter that is silent for a shorter time may be restarting */
#define FIRST_REPORT_MS 3000U   /* for a new member to hear how the others are */

/* ---- the service ---- */

static bool runs_under_dust(const struct installation *in)
{
    pid_t pid = unit_main_process(&in->unit);

    return pid != 0 && ready_host_pid(installation_member(in)) == pid;
}

/* Returns how many bytes the process has written, or 0 if that is not known. */
static uint64_t bytes_written_by(pid_t pid)
{
    char path[32], text[512] = "";
    const char *line;
    size_t n;

    snprintf(path, sizeof path, "/proc/%d/io", (int)pid);
    (void)smallfile_read(path, text, sizeof text - 1, &n, NULL);
    line = strstr(text, "wchar:");
    return line != NULL ? strtoull(line + strlen("wchar:"), NULL, 10) : 0;
}

struct service_status {
    const char *lack; /* NULL: the service is as it should be */
    bool is_final;
    bool has_own_writes; /* the program runs, and no import does: the member's writes are no sign of progress */
};

/* Says what the member or its program still lacks. The member is opened only for each look, because this process would
 * otherwise host it if the service failed. */
static struct service_status look_at_member(const struct installation *in)
{
    static struct program_lock lock;
    struct service_status o = {.lack = "its member has not started"};
    char why[READY_TEXT_MAX];
    struct machine m;

    if (!ready_probe(installation_member(in), SERVICE_LOOK_MS * 4, why)) {
        return (struct service_status){.lack = formatted("its member is not ready: %s", why)};
    }
    if (in->only_votes) {
        return (struct service_status){.lack = NULL};
    }
    if (program_lock_open(&lock, in->request, installation_data(in), config_get(&in->flags, "--lock")) == EXIT_OK) {
        m = program_lock_machine(&lock, lock.self);

        /* On the first machine, one failure is final, and the program has to listen on its former ports. On another, it
         * is enough to be ready to take over. */
        if (m.n_failures != 0 && in->step == STEP_STARTING) {
            o = (struct service_status){
                .lack = formatted("%s", m.problem[0] != '\0' ? m.problem : "it has exited"), .is_final = true};
        } else if (in->step == STEP_STARTING && one_int(lock.db, "SELECT count(*) FROM temp.dust_members", 1) == 1) {
            o.lack = machine_lacks(&m, in->ports);
        } else if (strcmp(m.state, "running") == 0) {
            o.lack = machine_lacks(&m, "");
        } else {
            o.lack = strcmp(m.state, "waiting") == 0 || m.state[0] == '\0' || strcmp(m.state, "alive") == 0
                         ? "it is not ready to take over. `dust doctor` says why"
                         : NULL;
        }
        o.has_own_writes =
            strcmp(m.state, "running") == 0 &&
            one_int(lock.db, "SELECT count(*) FROM temp.dust_databases WHERE state = 'importing'", 0) == 0;
    }
    program_lock_close(&lock);
    return o;
}

/* Waits until the service is up under dust, and on the first machine until it has stayed so. Returns an exit code. */
static int await_service(struct installation *in)
{
    uint64_t until_ms = clock_ms() + timeout_ms_of(in->request), up_since_ms = 0, written = 0;
    uint64_t steady_ms = in->step == STEP_STARTING ? STEADY_MS : 0;
    pid_t pid = unit_main_process(&in->unit);

    for (;; poll(NULL, 0, SERVICE_LOOK_MS)) {
        uint64_t written_before = written;
        struct service_status o;

        unit_look(&in->unit);

        /* Another main process means that dust has exited, and systemd has restarted it. */
        o = pid != 0 && unit_main_process(&in->unit) == pid
                ? look_at_member(in)
                : (struct service_status){.lack = "dust has exited", .is_final = true};
        written = bytes_written_by(pid);

        /* Copying or importing a large database may take any time, so the timeout restarts while the member writes. */
        if (!o.has_own_writes && written >= written_before + WORK_BYTES) {
            until_ms = clock_ms() + timeout_ms_of(in->request);
        }
        if (o.lack != NULL && (o.is_final || clock_ms() >= until_ms)) {
            unit_print_log(&in->unit);
            return complain(EXIT_FAILED, "%s has not come up under dust: %s", in->unit.name, o.lack);
        }
        if (o.lack != NULL || up_since_ms == 0) {
            up_since_ms = o.lack != NULL ? 0 : clock_ms();
        }
        if (up_since_ms != 0 && clock_ms() - up_since_ms >= steady_ms) {
            return EXIT_OK;
        }
    }
}

/* Installs and enables the unit's file, restarts the service under dust if need be, and waits until it is up. */
int start_service(struct installation *in)
{
    int rv;

    /* Once the drop-in is there, systemd would send the former service a SIGTERM. */
    if (unit_stop_signal(&in->unit) != SIGTERM && unit_present_drop_in(&in->unit)[0] == '\0') {
        unit_do(&in->unit, "stop");
    }
    rv = installation_save_unit(in);
    if (rv != EXIT_OK) {
        return rv;
    }
    if (!unit_do(&in->unit, "enable")) {
        log_warning("%s does not start at boot. Give it an [Install] section, and enable it", in->unit.name);
    }
    unit_look(&in->unit);

    /* A set-up that is complete and running is not restarted. Its new flags apply from the next start. A new command is
     * what the operator believes to be running already. */
    if (!runs_under_dust(in) || unit_drop_in_is_outdated(&in->unit) || (in->has_new_flags && in->step != STEP_NONE)) {
        print_line("Starting %s under dust.", in->unit.name);
        unit_do(&in->unit, "restart"); /* the wait reports a failure, with the log */
        unit_look(&in->unit);
    } else {
        print_line("Checking that %s is up.", in->unit.name);
    }
    return await_service(in);
}

/* ---- the voters ---- */

/* Returns the id of a voter that has been silent for long, or 0. It waits for one that has just gone silent. */
static int64_t find_dead_voter(sqlite3 *db)
{
    static const char silent[] =
        "FROM temp.dust_members WHERE role = 'voter' AND state != 'up' ORDER BY last_contact_ms DESC";
    const char *silence = formatted("SELECT ifnull(last_contact_ms, 0) %s", silent);
    uint64_t until_ms = clock_ms() + DEAD_MS + FIRST_REPORT_MS;

    for (int64_t ms; (ms = one_int(db, silence, -1)) >= 0 && clock_ms() < until_ms; poll(NULL, 0, SERVICE_LOOK_MS)) {
        if (ms >= DEAD_MS) {
            return one_int(db, formatted("SELECT id %s", silent), 0);
        }
    }
    return 0;
}

static int64_t count_voters(sqlite3 *db)
{
    return one_int(db, "SELECT count(*) FROM temp.dust_members WHERE role = 'voter'", 0);
}

/* Offers to remove a voter that has been down for long, so that this new member can take its place. Two voters survive
 * no less than three of which one is dead. This member then gets the third vote (tools/dust/host/promotion.h). */
int replace_dead_voter(const struct installation *in)
{
    const char *id = NULL;
    sqlite3 *db = NULL;
    int rv = open_to_look(in->request, installation_data(in), &db);

    if (rv == EXIT_OK && count_voters(db) == PROMOTION_VOTERS &&
        one_int(db, "SELECT role != 'voter' FROM temp.dust_members WHERE is_self", 0) != 0) {
        int64_t dead = find_dead_voter(db);

        id = dead != 0 ? formatted("%lld", dead) : NULL;
    }
    if (id != NULL) {
        print_line("Member %s at %s is down.", id,
            formatted("%z", one_text(db, "SELECT address FROM temp.dust_members WHERE id = 0 + ?", id)));
        if (is_confirmed(in->request, "Is it lost for good, so that this machine is to replace it?")) {
            rv = print_answer(db, "SELECT printf('Member %d was removed from the cluster.', dust_remove(0 + ?))", id);
        } else {
            print_line("To replace it later, run `dust remove %s`.", id);
        }
    }
    sqlite3_close(db);
    return rv;
}

/* Waits for this member's promotion if one is coming, and tells the operator whether the cluster can fail over yet. */
int report_voters(const struct installation *in)
{
    static const char candidates[] =
        "SELECT count(*) FROM temp.dust_members WHERE role = 'voter' OR (state = 'up' AND id IN "
        "(SELECT member FROM temp.dust_starts WHERE config != '' AND state != 'stopped'))";
    static struct program_lock lock;
    uint64_t until_ms = clock_ms() + timeout_ms_of(in->request);
    int rv = program_lock_open(&lock, in->request, installation_data(in), config_get(&in->flags, "--lock"));
    const char *closed = NULL;
    int64_t n;

    /* Wait only if a promotion is coming: this member has asked for its vote, and three members could have one. */
    while (rv == EXIT_OK && count_voters(lock.db) < PROMOTION_VOTERS && closed == NULL && clock_ms() < until_ms &&
           promotion_is_requested(installation_member(in)) && one_int(lock.db, candidates, 0) >= PROMOTION_VOTERS) {
        poll(NULL, 0, SERVICE_LOOK_MS);
        closed = program_lock_closed_path(&lock);
    }
    n = rv == EXIT_OK ? count_voters(lock.db) : 0;
    if (closed != NULL) {
        rv = complain(
            EXIT_FAILED, "this machine has joined, but does not vote yet: %s. It then gets its vote by itself", closed);
    } else if (n >= PROMOTION_VOTERS) {
        print_line(
            "The cluster has %lld voters, and survives the loss of a machine. To prove that, run `sudo dust rehearse`.",
            (long long)n);
    } else if (rv == EXIT_OK && one_int(lock.db, "SELECT count(*) FROM temp.dust_members", 0) == 1) {
        print_line("The application runs under dust, on this machine alone. Next, run `sudo dust invite`.");
    } else if (rv == EXIT_OK) {
        print_line("There is no failover yet. It begins by itself once three machines are set up and ready.");
    }
    program_lock_close(&lock);
    return rv;
}
