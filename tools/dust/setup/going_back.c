#include "tools/dust/setup/going_back.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/cli/ready.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/text.h"
#include "tools/dust/setup/child.h"
#include "tools/dust/setup/companion.h"
#include "tools/dust/setup/dialog.h"
#include "tools/dust/setup/side_units.h"

/* Returns the one number that the query gives, or -1 after a failure. Another process asks, because the member may be
 * stopped, and would then run here until this command ends. */
static long long ask_member(const struct installation *in, const char *query)
{
    const char *output = "", *value;

    child_run(in->user, WORDS(own_program(), "sql", "--stale", "--json", query, installation_member(in)), &output);
    value = strrchr(output, ':');
    return value != NULL ? strtoll(value + 1, NULL, 10) : -1;
}

/* Demotes this member if it is a voter. One that only stopped would leave the others without a majority if they are
 * two. */
static int give_up_vote(const struct installation *in)
{
    long long id = ask_member(in, "SELECT max(is_self AND role = 'voter') * dust_id() FROM dust_members");
    long long n_voters = ask_member(in, "SELECT count(*) FROM dust_members WHERE role = 'voter'");

    if (id > 0 && n_voters == 1) {
        return complain(
            EXIT_FAILED, "this machine is the only voter. Undo the others first, or `dust remove` those that are lost");
    }
    if (id > 0 &&
        !child_run(in->user, WORDS(own_program(), "demote", formatted("%lld", id), installation_data(in)), NULL)) {
        return complain(EXIT_FAILED, "nothing was changed. `dust doctor` says what the cluster lacks");
    }
    return EXIT_OK;
}

/* Refuses to undo the machines in an order that would leave only those that vote. The application needs a machine to go
 * on with, and a machine that only votes has the files in no usable form. */
static int check_order(const struct installation *in, long long n_members)
{
    /* A member that was stopped first has to hear from the others. The recursion waits up to 3 s for that. */
    static const char others_only_vote[] =
        "WITH RECURSIVE look(n, serving, running) AS (SELECT 0, 0, 0 UNION ALL SELECT n + 1 + dust_wait(1 << 60, 100), "
        "(SELECT count(*) FROM dust_starts WHERE kind = 'serve' AND member != dust_id() AND n >= 0), "
        "(SELECT count(*) FROM dust_starts WHERE kind = 'lock' AND member != dust_id() AND n >= 0) "
        "FROM look WHERE n < 30 AND running = 0) SELECT max(serving) > 0 AND max(running) = 0 FROM look";

    if (n_members == 1 && in->only_votes) {
        return complain(EXIT_FAILED,
            "nothing was changed, because this is the last member, and it has no application. Set up a machine with "
            "the application, undo this one, and then that");
    }
    if (n_members > 1 && !in->only_votes && ask_member(in, others_only_vote) == 1) {
        return complain(EXIT_FAILED,
            "nothing was changed, because no other member runs the application. Undo the others first, or "
            "`dust remove` those that are lost");
    }
    return EXIT_OK;
}

/* Checks that the machine may leave, asks the operator, gives up the vote, and saves which way back this is. Returns an
 * exit code. */
static int begin(struct installation *in, bool asks)
{
    long long n_members = installation_has_member(in) ? ask_member(in, "SELECT count(*) FROM dust_members") : 0;
    bool is_last = n_members == 1 || in->step == STEP_PREPARING;
    int rv;

    if (n_members < 0) {
        return complain(EXIT_FAILED, "nothing was changed, because the member does not answer. `dust doctor` says why");
    }
    rv = check_order(in, n_members);
    if (rv != EXIT_OK) {
        return rv;
    }
    if (asks && is_last) {
        print_line("This is the last member. The application goes back to plain SQLite here, with all its data.");
        if (config_get(&in->flags, "--address") != NULL) {
            print_line("No machine will have the address of --address. Send the clients to this machine's own.");
        }
    } else if (asks) {
        print_line(
            "This machine leaves the cluster, and the application goes on without it. It is disabled here, because");
        print_line("the copy of the data that stays here goes out of date. Undo the machine that is to keep it last.");
    }
    if (asks && !in->request->prints) {
        rv = confirm(in->request, "Go on?");
    }
    if (rv != EXIT_OK || in->request->prints) {
        return rv;
    }

    /* Give up the vote before the step is saved, so that nothing has changed if the others have no majority. */
    if (n_members > 1) {
        rv = give_up_vote(in);
    }
    return rv == EXIT_OK ? installation_save_step(in, is_last ? STEP_LEAVING_LAST : STEP_LEAVING) : rv;
}

/* Stops the service, and has the member leave its cluster. It can be repeated. Returns an exit code. */
static int leave(const struct installation *in)
{
    bool has_unit = in->unit.name != NULL && (!in->only_votes || access(in->unit_path, F_OK) == 0);

    /* Only the last member's application may start at boot again, because any other's data goes out of date. */
    if (has_unit && (in->step == STEP_LEAVING || in->only_votes) && !unit_do(&in->unit, "disable")) {
        return EXIT_FAILED;
    }

    /* A service without the drop-in is the former one, which an earlier run may have started again. */
    if (has_unit && (in->step == STEP_LEAVING || access(in->unit_path, F_OK) == 0) && !unit_do(&in->unit, "stop")) {
        return EXIT_FAILED;
    }
    if (installation_has_member(in) &&
        !child_run(in->user, WORDS(own_program(), "leave", installation_data(in)), NULL)) {
        return complain(
            EXIT_FAILED, "the member has not left. Remove the cause, and run `dust setup %s --undo` again", in->name);
    }
    return EXIT_OK;
}

/* Deletes dust's files once the member has left, and on the last machine starts the former service. Returns an exit
 * code. */
static int finish(struct installation *in)
{
    bool is_last = in->step == STEP_LEAVING_LAST;
    int rv = installation_delete_member(in);

    if (rv == EXIT_OK) {
        rv = side_units_remove(in);
    }
    if (rv == EXIT_OK) {
        if (in->has_flags && in->unit.name != NULL) {
            companions_undo(installation_data(in), is_last);
        }
        rv = installation_delete_files(in);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    if (access(in->archive_key_path, F_OK) == 0) {
        print_line("%s stays, because the archive cannot be restored without that key.", in->archive_key_path);
    }
    if (is_last && !in->only_votes && !unit_do(&in->unit, "start")) {
        rv = complain(
            EXIT_FAILED, "dust is removed, but %s does not start. `journalctl -u` shows its log", in->unit.name);
    } else if (is_last) {
        print_line("The data is plain SQLite again, and the application %s without dust.",
            in->unit.name != NULL ? "runs" : "can be started");
    } else {
        print_line("This machine has left the cluster. Do not start the application here: its data is out of date.");
    }

    /* The step is cleared even if the service does not start, because nothing of dust is left to undo. */
    return installation_save_step(in, STEP_NONE) == EXIT_OK ? rv : EXIT_FAILED;
}

/* Undoes `dust setup` on this machine: leaves the cluster and deletes dust's files. An interrupted run goes on from its
 * saved step. */
int go_back(struct installation *in, bool asks)
{
    bool has_begun = in->step == STEP_LEAVING || in->step == STEP_LEAVING_LAST;
    int rv = EXIT_OK;

    /* Without a unit, this command has no way to stop the member. */
    if (in->unit.name == NULL && in->has_flags && ready_host_pid(installation_member(in)) != 0) {
        return complain(EXIT_FAILED, "the member is running. Stop its `dust run` first, and run this again");
    }
    if (!has_begun) {
        rv = begin(in, asks);
    }
    if (rv != EXIT_OK || in->request->prints) {
        return rv;
    }
    assert(in->step == STEP_LEAVING || in->step == STEP_LEAVING_LAST);
    rv = leave(in);
    return rv == EXIT_OK ? finish(in) : rv;
}
