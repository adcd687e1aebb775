/* dust run -- PROGRAM …: a program that cannot be told to load an extension, with its databases going through dust.
 *
 * The command stays as an ancestor of the program (foreground.h). PROCESSES.md draws the processes. */
#include "tools/dust/run/run.h"
#include "tools/dust/doctor/findings/retired_member.h"

#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/container_layer.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/local_files.h"
#include "tools/dust/cli/directory.h"
#include "tools/dust/doctor/empty_directories.h"
#include "tools/dust/host/own_start.h"
#include "tools/dust/host/service_manager.h"
#include "tools/dust/run/pause/lost_state.h"
#include "tools/dust/run/address_loan.h"
#include "tools/dust/run/fingerprints.h"
#include "tools/dust/run/foreground.h"
#include "tools/dust/run/launch_plan.h"
#include "tools/dust/run/reload_watch.h"
#include "vfs/format/lock_table.h"
#include "vfs/paths/patterns.h"
#include "vfs/paths/refusals.h"

/* A program may want to create its own directory, but a member that has to run first cannot wait for that. */
static void make_directory(void *unused, const char *path, bool may_create)
{
    (void)unused;
    if (may_create) {
        directory_make_parents(path);
    }
}

static void describe_start(const struct launch_plan *plan)
{
    static char name[LOCK_NAME_SIZE];
    struct run_description run = {.name = name};

    if (plan->files != NULL) {
        run = (struct run_description){plan->files->lock, plan->files->names, plan->files->exclusions};
    } else if (plan->program.is_supervised) {
        snprintf(name, sizeof name, "%.*s", (int)sizeof name - 1, patterns_file_name(plan->program.path));
    }
    own_start_describe(&plan->host, run);
}

/* Only a terminal that is closed ends the start. Any other SIGHUP asks the program to reload, which has not begun yet. */
static void on_early_hang_up(int number, siginfo_t *info, void *context)
{
    (void)context;
    if (info->si_code == SI_KERNEL) {
        _exit(128 + number);
    }
}

/* The program gets the action that this process inherited, because exec resets a handler. */
static void survive_early_hang_up(void)
{
    const struct sigaction go_on = {.sa_sigaction = on_early_hang_up, .sa_flags = SA_SIGINFO | SA_RESTART};
    struct sigaction inherited;

    if (sigaction(SIGHUP, NULL, &inherited) == 0 && inherited.sa_handler != SIG_IGN) {
        sigaction(SIGHUP, &go_on, NULL);
    }
}

int run_run(struct request *r)
{
    static struct launch_plan plan;
    int rv;

    service_manager_begin();
    survive_early_hang_up();
    rv = address_loan_init(r);
    if (rv == EXIT_OK && r->data != NULL) {
        rv = lost_state_await_resume(r);
    }
    if (rv == EXIT_OK) {
        rv = launch_plan_make(&plan, r);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    if (plan.member != NULL && is_retired_member(plan.member)) { /* the program would serve old data */
        return complain(EXIT_MEMBER_FAILED,
            "this member is retired: a recovered cluster has replaced its own. `dust doctor %s` says whether it has "
            "commits that the recovered cluster lacks, and how to join that",
            r->data != NULL ? r->data : plan.member);
    }
    reload_watch_begin(&plan.host);
    if (plan.files != NULL) {
        empty_directories_note_missing(plan.files->paths);
    }
    launch_plan_visit_members(&plan, REACH_EXPANSION, make_directory, NULL);
    if (plan.member != NULL) {
        local_files_reset_if_full(plan.member);
        refusals_forget_own(plan.member);
    }
    if (plan.member != NULL && (r->bind != NULL || is_member(plan.member))) {
        container_layer_warn(plan.member, plan.host.log);
    }
    if (plan.patterns != NULL) {
        describe_start(&plan);
        fingerprints_prepare(&plan);
    }
    rv = launch_plan_export(&plan);
    if (rv != EXIT_OK) {
        return rv;
    }
    return foreground_run(&plan);
}
