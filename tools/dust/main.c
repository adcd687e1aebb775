/* dust - the command line of a cluster. Each subcommand opens the database as any other client does: if another process
 * hosts the member it is attached to that, else it is the host for as long as it runs. See dust(1). */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ext/member/opener.h"
#include "ext/util/version.h"
#include "tools/dust/restore/archive_source.h"
#include "tools/dust/restore/subcommands.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/run/database_file/helper.h"
#include "tools/dust/cli/command_table.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/destination.h"
#include "tools/dust/cli/flag_table.h"
#include "tools/dust/cli/flags.h"
#include "tools/dust/cli/help.h"
#include "tools/dust/cli/member_options.h"
#include "tools/dust/cli/output.h"
#include "tools/dust/cli/own_stack.h"
#include "tools/dust/restore/pipes.h"
#include "tools/dust/cli/stop.h"
#include "tools/dust/changes/subcommands.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/host/subcommands.h"
#include "tools/dust/member/subcommands.h"
#include "tools/dust/cli/temporary.h"
#include "tools/dust/cli/unfinished.h"
#include "tools/dust/run/pause/lost_state.h"
#include "tools/dust/run/pause/paused_commands.h"
#include "tools/dust/run/address.h"
#include "tools/dust/run/data_directory.h"
#include "tools/dust/run/run.h"
#include "tools/dust/setup/subcommands.h"

#define READING_COMMANDS "status ready doctor members databases log changes backup history diff verify recover invite"
#define ARCHIVE_READERS "history diff undo restore verify"
#define NO_SUBCOMMAND "there is no subcommand '%s'. Run `dust help` to list the subcommands"

static int (*const runs[COMMANDS])(struct request *r) = {
    [COMMAND_SERVE] = run_serve,
    [COMMAND_RUN] = run_run,
    [COMMAND_START] = run_start,
    [COMMAND_JOIN] = run_join,
    [COMMAND_STATUS] = run_status,
    [COMMAND_READY] = run_ready,
    [COMMAND_MEMBERS] = run_members,
    [COMMAND_LOG] = run_log,
    [COMMAND_SQL] = run_sql,
    [COMMAND_BENCH] = run_bench,
    [COMMAND_REMOVE] = run_remove,
    [COMMAND_PROMOTE] = run_promote,
    [COMMAND_DEMOTE] = run_demote,
    [COMMAND_TRANSFER] = run_transfer,
    [COMMAND_LEAVE] = run_leave,
    [COMMAND_KEY] = run_key,
    [COMMAND_BACKUP] = run_backup,
    [COMMAND_ARCHIVE] = run_archive,
    [COMMAND_HISTORY] = run_history,
    [COMMAND_VERIFY] = run_verify,
    [COMMAND_RESTORE] = run_restore,
    [COMMAND_RECOVER] = run_recover,
    [COMMAND_REFETCH] = run_refetch,
    [COMMAND_ADOPT] = run_adopt,
    [COMMAND_FILES] = run_files,
    [COMMAND_EXEC] = run_exec,
    [COMMAND_DIFF] = run_diff,
    [COMMAND_UNDO] = run_undo,
    [COMMAND_DOCTOR] = run_doctor_with_units,
    [COMMAND_DATABASES] = run_databases,
    [COMMAND_DROP] = run_drop,
    [COMMAND_RENAME] = run_rename,
    [COMMAND_CHANGES] = run_changes,
    [COMMAND_SETUP] = run_setup,
    [COMMAND_INVITE] = run_invite,
    [COMMAND_REHEARSE] = run_rehearse,
    [COMMAND_PAUSE] = run_pause,
    [COMMAND_RESUME] = run_resume,
    [COMMAND_COMPLETION] = run_completion,
};

static unsigned manner_of_stopping(const struct request *r)
{
    if (r->command->id == COMMAND_SERVE || r->command->id == COMMAND_ARCHIVE) {
        return STOP_SIGHUP_RELOADS | (flags_given(r, "--once") == NULL ? STOP_SERVICE : 0);
    }
    return r->follow || command_is_among(r->command, "log bench rehearse") ? STOP_ALWAYS_SIGINT : 0;
}

static int read_request(struct request *r, int argc, char **argv)
{
    int rv = flags_read_command_line(r, argc, argv);

    if (rv == EXIT_OK && r->command->id == COMMAND_RUN) {
        rv = data_directory_apply(r);
    }
    return rv == EXIT_OK ? member_options_finish(r) : rv;
}

/* Replaces the arguments that name a stream or a new copy by the paths to work on. A restore does the latter itself. */
static int prepare_paths(struct request *r)
{
    int rv = pipes_begin(r);

    if (rv == EXIT_OK) {
        rv = destinations_secure(r);
    }
    if (rv == EXIT_OK && command_is_among(r->command, "backup recover") && destination_argument(r) != NULL &&
        !pipes_have_output()) {
        rv = unfinished_begin(destination_argument(r));
    }
    return rv;
}

static int finish_paths(int status)
{
    return pipes_end(unfinished_publish(status));
}

static int prepare_process(struct request *r)
{
    if (command_runs_program(r->command)) {
        complain_with_times();
    }
    if (!command_runs_program(r->command) && !stop_init(manner_of_stopping(r))) {
        return complain(EXIT_FAILED, "cannot start a thread: out of memory, processes or file descriptors");
    }
    dust_opener = command_runs_program(r->command) ? OPENER_RUN : OPENER_COMMAND;
    if (command_is_among(r->command, READING_COMMANDS) ||
        (r->command->id == COMMAND_UNDO && flags_given(r, "--apply") == NULL)) {
        connect_only_to_read();
    }
    return command_is_among(r->command, ARCHIVE_READERS) ? archive_source_choose(r) : EXIT_OK;
}

static int run_command(int argc, char **argv)
{
    static struct request r = {.timeout_ms = 30000}; /* detached threads read it while the process exits */
    int rv;

    if (argc < 2) {
        help_all(stderr);
        return EXIT_USAGE;
    }
    if (strcmp(argv[1], "help") == 0 || strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "-h") == 0) {
        r.command = argc > 2 ? command_named(argv[2]) : NULL;
        if (argc > 2 && r.command == NULL) {
            return complain(EXIT_USAGE, NO_SUBCOMMAND, argv[2]);
        }
        if (r.command != NULL) {
            help_one(r.command, stdout);
        } else {
            help_all(stdout);
        }
        return EXIT_OK;
    }
    if (strcmp(argv[1], "--version") == 0) {
        puts("dust " DUST_VERSION_TEXT);
        return EXIT_OK;
    }
    if (strcmp(argv[1], HELPER_ARGUMENT) == 0) {
        complain_with_times();
        return helper_main(argc, argv);
    }
    r.command = command_named(argv[1]);
    if (r.command == NULL) {
        return complain(EXIT_USAGE, NO_SUBCOMMAND, argv[1]);
    }
    r.args = calloc((size_t)argc + 1, sizeof *r.args);
    if (r.args == NULL) {
        return complain(EXIT_FAILED, "out of memory");
    }
    if (r.command->id == COMMAND_RUN) {
        lost_state_init(argv);
    }
    rv = read_request(&r, argc, argv);
    if (rv != EXIT_OK && r.command->id == COMMAND_DOCTOR && flags_given(&r, "--json") != NULL) {
        print_json_end();
    }
    if (rv != EXIT_OK) {
        return rv;
    }

    /* It runs as root beside a directory that it does not trust, so it takes none of the steps that prepare for a database. */
    if (r.command->id == COMMAND_ADDRESS) {
        return run_address(&r);
    }
    temporary_choose(&r); /* first, because SQLite reads its variable only once */
    rv = prepare_paths(&r);
    rv = rv == EXIT_OK ? paused_commands_look(&r) : rv;
    if (rv != COMMAND_GOES_ON) {
        return finish_paths(rv);
    }
    rv = prepare_process(&r);
    if (rv != EXIT_OK) {
        return finish_paths(rv);
    }
    rv = finish_paths(runs[r.command->id](&r));
    if (r.json && !r.follow) {
        print_json_end();
    }
    if (fflush(stdout) != 0 || ferror(stdout)) {
        return complain(EXIT_FAILED, "cannot write to standard output; the output is incomplete");
    }
    return rv;
}

int main(int argc, char **argv)
{
    own_stack_run(run_command, argc, argv);
}
