/* dust setup: puts a service under dust on one machine, with the commands that an operator would type.
 *
 *   the first machine   checked ──▶ preparing ──the files are stored──▶ starting ──the application is up──▶ set up
 *   another             checked ──▶ joining ──it has the data, and is ready to take over──▶ set up
 *
 * The step is saved before it begins (installation.h), so a second run goes on from there. A machine that has joined gets its vote
 * from its own `dust run` (tools/dust/host/promotion.h).
 *
 * Invariants
 *   - Nothing is stopped or written before the checks have passed, and the operator has agreed.
 *   - While it is preparing, the former service runs, and the member has nothing but copies of its files. So a second run deletes
 *     that member, and begins again.
 *   - From then until the program first starts under dust, the directory outranks those copies (tools/dust/run/files/kept_edits.h).
 *
 * Failure cases
 *   - The application does not come up on the first machine: the member leaves, and the former service starts (going_back.h).
 *   - Another machine cannot reach the cluster: what was written there is deleted again.
 *   - Its service does not come up: it stays a member without a vote, until a second run or --undo. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/cli/directory.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/open_files.h"
#include "tools/dust/common/text.h"
#include "tools/dust/host/promotion.h"
#include "tools/dust/run/files/kept_edits.h"
#include "tools/dust/run/files/settings.h"
#include "tools/dust/setup/child.h"
#include "tools/dust/setup/companion.h"
#include "tools/dust/setup/dialog.h"
#include "tools/dust/setup/going_back.h"
#include "tools/dust/setup/inspection.h"
#include "tools/dust/setup/invitation.h"
#include "tools/dust/setup/planning.h"
#include "tools/dust/setup/side_units.h"
#include "tools/dust/setup/starting.h"
#include "tools/dust/setup/subcommands.h"
#include "vfs/paths/data_dir.h"

#define DATA_MODE 0750

static const char *flag(const struct installation *in, const char *name)
{
    return config_get(&in->flags, name);
}

static const char *advertised(const struct installation *in)
{
    return flag(in, "--advertise") != NULL ? flag(in, "--advertise") : flag(in, "--bind");
}

/* Deletes all that this command has made, before anything has depended on it. */
static int discard(struct installation *in)
{
    int rv = installation_delete_member(in);

    if (rv == EXIT_OK) {
        rv = side_units_remove(in);
    }
    if (rv == EXIT_OK) {
        rv = installation_delete_files(in);
    }
    config_free(&in->flags);
    return rv == EXIT_OK ? installation_save_step(in, STEP_NONE) : rv;
}

/* ---- the first machine ---- */

/* Stores the files while the service still runs, so that its restart has to store only what has changed since. */
static bool store_files_ahead(const struct installation *in)
{
    const char *first = installation_member(in);

    print_line("Storing the files in %s, while the service goes on.", installation_data(in));
    if (!child_run(in->user,
            WORDS("env", formatted("%s=1", AHEAD_VARIABLE), own_program(), "run", "--config", in->flags_path,
                "--no-wait", "--", "true"),
            NULL)) {
        return false;
    }

    /* After a power cut, an older record of the files would bring back those that the service has deleted. */
    if (!child_run(in->user, WORDS("sync", "--file-system", first), NULL)) {
        return false;
    }
    if (!kept_edits_begin(first, flag(in, "--lock"), EDITS_BEFORE_SETUP)) {
        complain(EXIT_FAILED, "cannot write to %s: %s", DATA_DIR(first), strerror(errno));
        return false;
    }
    return true;
}

/* Creates the member of a new cluster. It names the first database. With the directory, it would import every file that
 * looks like a database. */
static bool create_member(const struct installation *in)
{
    return child_run(in->user,
        WORDS(own_program(), "start", installation_member(in), "--bind", flag(in, "--bind"), "--advertise",
            advertised(in), "--keyfile", in->key_path),
        NULL);
}

/* Creates the member and stores the files while the former service still runs. A failure deletes all of that again.
 * Returns an exit code. */
static int prepare_first_machine(struct installation *in)
{
    struct ports ports = {.text = ""};
    int rv = installation_save_step(in, STEP_PREPARING);

    if (rv == EXIT_OK) {
        rv = installation_save_flags(in);
    }
    if (rv != EXIT_OK || !create_member(in) || (in->unit.name != NULL && !store_files_ahead(in))) {
        discard(in);
        return complain(EXIT_FAILED, "the set-up has failed. The application and its data are as they were");
    }

    /* Without --health, listening on the same ports is the sign that the application has come up under dust. */
    if (unit_main_process(&in->unit) != 0) {
        ports_update(&ports, unit_main_process(&in->unit));
    }
    in->ports = formatted("%s", ports.text);
    return installation_save_step(in, STEP_STARTING);
}

/* ---- another machine ---- */

static bool create_data_directory(const struct installation *in)
{
    const char *data = installation_data(in);

    directory_make_parents(data);
    if (mkdir(data, DATA_MODE) == 0 ? lchown(data, in->user, (gid_t)-1) != 0 : errno != EEXIST) {
        complain(EXIT_FAILED, "cannot create %s: %s", data, strerror(errno));
        return false;
    }
    return true;
}

/* Stops the service, and joins the cluster as a standby. Returns an exit code. */
static int join(struct installation *in)
{
    if (!in->only_votes && !unit_do(&in->unit, "stop")) {
        return EXIT_FAILED;
    }

    /* An interrupted join may have left a part of a member. */
    if (installation_delete_member(in) != EXIT_OK) {
        return EXIT_FAILED;
    }

    /* Inspect the directory again, because the running service may have created a database since the first look. */
    if (inspect_joining_machine(in) != EXIT_OK || !create_data_directory(in)) {
        return EXIT_FAILED;
    }
    print_line("Joining the cluster, and copying its data.");
    if (!child_run(in->user,
            WORDS(own_program(), "join", formatted("%s/", installation_data(in)), "--bind", flag(in, "--bind"),
                "--advertise", advertised(in), "--join", flag(in, "--join"), "--role", "standby", "--keyfile",
                flag(in, "--keyfile")),
            NULL)) {
        return complain(EXIT_FAILED,
            "this machine has not joined. Check that the members at %s are running, that this machine and they reach "
            "each other's ports, and that the invitation has their present key",
            flag(in, "--join"));
    }
    return EXIT_OK;
}

/* Saves the step and the flags, and joins the cluster. Returns an exit code. */
static int prepare_joining_machine(struct installation *in, bool was_set_up)
{
    int rv = installation_save_step(in, STEP_JOINING);

    if (rv == EXIT_OK) {
        rv = installation_save_flags(in);
    }
    if (rv == EXIT_OK) {
        rv = join(in);
    }

    /* A machine that was set up before keeps its flags and its key for the next try. */
    if (rv != EXIT_OK && !was_set_up && !installation_has_member(in)) {
        discard(in);
    }
    return rv;
}

/* ---- both ---- */

static void print_command_line(const struct installation *in)
{
    const char *as_user = in->user != geteuid() ? formatted(" as the user with the id %u", (unsigned)in->user) : "";

    print_line("This machine is set up. Let your service manager run this%s%s:", as_user,
        in->only_votes ? "" : ", with the application's command for PROGRAM");
    print_line(
        in->only_votes ? "    dust serve --config %s" : "    dust run --config %s -- PROGRAM", installation_config(in));
    side_units_print_commands(in);
    print_line("A failover needs three machines. `dust invite` prints what the others need to join.");
}

/* Starts the service under dust, gives the member its place in the cluster, and clears the saved step. Returns an exit
 * code. */
static int finish(struct installation *in)
{
    bool has_joined = in->step == STEP_JOINING;
    int rv;

    /* The member's own host promotes it later, when three can vote (tools/dust/host/promotion.h). */
    if (has_joined && !promotion_request(installation_member(in))) {
        return complain(EXIT_FAILED, "cannot write to %s: %s", DATA_DIR(installation_member(in)), strerror(errno));
    }

    /* The address has to be there before the program starts, because that may bind to it. */
    rv = side_unit_update(in, SIDE_ADDRESS);
    if (rv == EXIT_OK && in->unit.name != NULL) {
        rv = start_service(in);
    }

    /* On the first machine the application is down now, so the former service has to return. */
    if (rv != EXIT_OK && in->step == STEP_STARTING) {
        print_line("Going back to the former service.");
        go_back(in, false);
    } else if (rv != EXIT_OK) {
        complain(
            rv, "remove the cause, and run `dust setup %s` again. With --undo, it takes this machine out", in->name);
    }
    if (rv == EXIT_OK && has_joined) {
        rv = replace_dead_voter(in);
    }
    if (rv == EXIT_OK && in->step != STEP_STARTING) {
        rv = update_join_list(in->request, in->flags_path);
    }
    if (rv == EXIT_OK) {
        rv = installation_save_step(in, STEP_NONE);
    }
    if (rv == EXIT_OK) {
        rv = side_unit_update(in, SIDE_ALERT);
    }
    if (rv == EXIT_OK && in->unit.name == NULL) {
        print_command_line(in);
    }
    return rv == EXIT_OK && in->unit.name != NULL ? report_voters(in) : rv;
}

/* Returns whether the program has run under dust here, by its start record. A member that is being prepared has no such
 * record, unless the operator has started the program by hand. */
static bool has_run_program(const struct installation *in)
{
    return in->has_flags &&
           access(DATA_FILE(installation_member(in), formatted(DATA_STARTED "-lock.%s", flag(in, "--lock"))), F_OK) ==
               0;
}

/* Deals with an interrupted run: its first step is discarded, and its way back is finished. Returns an exit code. */
static int settle_earlier_run(struct installation *in)
{
    int rv = EXIT_OK;

    /* Once the program has run, the member may have the only copy of its commits, and must be kept. */
    if (in->step == STEP_PREPARING && has_run_program(in)) {
        return installation_save_step(in, STEP_NONE);
    }
    if (in->step == STEP_PREPARING) {
        return discard(in);
    }
    if (in->step == STEP_LEAVING || in->step == STEP_LEAVING_LAST) {
        print_line("An earlier run was going back. Finishing that first.");
        rv = go_back(in, false);
        config_free(&in->flags);
    }

    /* Going back has changed the unit's files, so read them again. */
    if (rv == EXIT_OK && in->unit.name != NULL && !in->only_votes) {
        unit_find(in->unit.name, &in->unit);
    }
    return rv;
}

/* Plans and carries out the case that applies: an update, a machine that joins, or the first machine. Returns an exit
 * code. */
static int set_up(struct installation *in, const struct config *invitation)
{
    bool was_set_up = in->has_flags && in->step == STEP_NONE, prints = in->request->prints;
    int rv;

    if (installation_has_member(in)) {
        rv = plan_update(in);
        if (rv == EXIT_OK && !prints) {
            rv = installation_save_flags(in);
        }
    } else if (in->has_flags || invitation->n != 0) {
        /* Flags without a member mean an interrupted join, or a machine that has lost its data. */
        rv = plan_joining_machine(in, invitation);
        if (rv == EXIT_OK && !prints) {
            rv = prepare_joining_machine(in, was_set_up);
        }
    } else {
        rv = plan_first_machine(in);
        if (rv == EXIT_OK && !prints) {
            rv = prepare_first_machine(in);
        }
    }
    return rv == EXIT_OK && !prints ? finish(in) : rv;
}

static bool is_invitation(const char *word)
{
    return word != NULL && strstr(word, INVITATION_PREFIX "1") != NULL && access(word, F_OK) != 0;
}

/* Reads the invitation, if there is one, and finds the name of the set-up. Returns an exit code. */
static int read_arguments(const struct request *r, struct config *invitation, const char **name)
{
    static char only[PATH_MAX];
    int rv = EXIT_OK;

    if (is_invitation(r->invitation) || (r->n != 0 && is_invitation(r->args[0]))) {
        return complain(EXIT_USAGE,
            "the invitation is a secret, and other users can see arguments. Use `--invitation -`, and paste it. Remove "
            "this command from your shell's history");
    }
    if (r->invitation != NULL) {
        rv = invitation_read(r->invitation, invitation);
    }

    /* Without an argument, take the invitation's name, or that of the machine's only set-up. --undo never guesses. */
    *name = r->n != 0 ? r->args[0] : config_get(invitation, "--lock");
    if (*name == NULL && config_list(only) == 1 && !r->undo) {
        *name = only;
    }
    if (rv == EXIT_OK && *name == NULL) {
        return complain(EXIT_USAGE, "name the service, as in `dust setup gitea.service --data /var/lib/gitea`");
    }
    return rv;
}

/* Runs `dust setup`: undoes the set-up with --undo, and otherwise deals with an interrupted run and sets the machine
 * up. */
int run_setup(struct request *r)
{
    static struct installation in;
    static struct config invitation;
    const char *name = NULL;
    int rv;

    setvbuf(stdout, NULL, _IOLBF, 0);
    rv = read_arguments(r, &invitation, &name);
    if (rv == EXIT_OK) {
        rv = installation_open(&in, r, name);
    }
    if (rv == EXIT_OK && companion_data(&in) != NULL) {
        return companion_set_up(&in, companion_data(&in));
    }
    if (rv == EXIT_OK && r->undo && !in.has_flags && in.step == STEP_NONE) {
        return complain(EXIT_NO_MEMBER, "%s is not set up on this machine, so there is nothing to undo", in.name);
    }
    if (rv == EXIT_OK && r->undo) {
        /* A member that was only being prepared has nothing but copies, so it can be deleted without leaving. */
        return in.step == STEP_PREPARING && !has_run_program(&in) && !r->prints ? discard(&in) : go_back(&in, true);
    }
    if (rv == EXIT_OK && !r->prints) {
        rv = settle_earlier_run(&in);
    }
    return rv == EXIT_OK ? set_up(&in, &invitation) : rv;
}
