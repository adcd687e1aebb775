/* dust - the command line of a cluster. Each subcommand opens the database as any other client does: if another process
 * hosts the member it is attached to that, else it is the host for as long as it runs. See dust(1). */
#include <ctype.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ext/dust.h"
#include "ext/util/version.h"
#include "tools/common/complain.h"
#include "tools/dust/archive_flags.h"
#include "tools/dust/flags.h"
#include "tools/dust/http_flags.h"
#include "tools/dust/output.h"
#include "tools/dust/stop.h"
#include "tools/dust/subcommands.h"

#define NO_SUBCOMMAND "there is no subcommand '%s'. Run `dust help` to list the subcommands"

static const struct command commands[] = {
    {COMMAND_SERVE, "serve", "app.db [--bind HOST:PORT [--join HOST:PORT,...]]", "run a member in the foreground until it is stopped",
        "If app.db is not a member yet, --bind starts a new cluster, and --bind with\n"
        "--join joins an existing one. After that the path is enough. Events are logged\n"
        "to stderr. Stop it with Ctrl-C or SIGTERM.",
        OPT_TIMEOUT, 1, 1, run_serve},
    {COMMAND_START, "start", "app.db --bind HOST:PORT", "start a new cluster with this database as its first member",
        "The database keeps its contents, and is created if it does not exist. The\n"
        "command then exits: use `dust serve` or your program to keep the member running.",
        OPT_TIMEOUT, 1, 1, run_start},
    {COMMAND_JOIN, "join", "app.db --bind HOST:PORT --join HOST:PORT,...", "join an existing cluster with a new, empty database",
        "The command exits when the new member has received the data. Use `dust serve` or\n"
        "your program to keep it running; it becomes a voter only then.",
        OPT_TIMEOUT, 1, 1, run_join},
    {COMMAND_STATUS, "status", "app.db", "show the state of this member",
        "Prints the table dust_status. It works even when the cluster has no leader.",
        OPT_JSON | OPT_TIMEOUT, 1, 1, run_status},
    {COMMAND_READY, "ready", "app.db", "exit with 0 if the member is running, caught up and has a leader",
        "Otherwise it prints the reason and exits with 1, within a second unless --timeout\n"
        "says otherwise. It never starts the member. Use it for health checks.",
        OPT_TIMEOUT, 1, 1, run_ready},
    {COMMAND_MEMBERS, "members", "app.db", "list the members of the cluster",
        "Prints the table dust_members. It works even when the cluster has no leader.",
        OPT_JSON | OPT_TIMEOUT, 1, 1, run_members},
    {COMMAND_REMOVE, "remove", "ID app.db", "remove a member from the cluster",
        "ID is the member to remove, as `dust members` lists it. app.db is the database\n"
        "of a member on this machine.",
        OPT_TIMEOUT, 2, 2, run_remove},
    {COMMAND_PROMOTE, "promote", "ID app.db", "make a standby a voter",
        "ID is the standby, as `dust members` lists it. Voters count towards a majority.",
        OPT_TIMEOUT, 2, 2, run_promote},
    {COMMAND_DEMOTE, "demote", "ID app.db", "make a voter a standby",
        "ID is the voter, as `dust members` lists it. A standby receives all data but\n"
        "does not count towards a majority.",
        OPT_TIMEOUT, 2, 2, run_demote},
    {COMMAND_TRANSFER, "transfer", "ID app.db", "transfer leadership to another voter",
        "ID is the voter that should become the leader, as `dust members` lists it.",
        OPT_TIMEOUT, 2, 2, run_transfer},
    {COMMAND_LEAVE, "leave", "app.db", "leave the cluster and make the database a plain one again",
        "app.db keeps its data. The data directory app.db-dust is deleted.",
        OPT_TIMEOUT, 1, 1, run_leave},
    {COMMAND_BACKUP, "backup", "DEST app.db", "copy a consistent snapshot to a plain SQLite file",
        "DEST must not exist. Reads and writes continue during the backup.",
        OPT_STALE | OPT_TIMEOUT, 2, 2, run_backup},
    {COMMAND_ARCHIVE, "archive", "app.db --to URL", "back up continuously to a directory or to S3",
        "Uploads a snapshot, and then each second's transactions, until it is stopped. It\n"
        "may run on every member. For s3://, dust reads the AWS_ variables and ~/.aws, as\n"
        "the AWS tools do.",
        OPT_TIMEOUT, 1, 1, run_archive},
    {COMMAND_HISTORY, "history", "URL", "list the transactions in an archive",
        "Prints the index, time, member and SQL of each, oldest first, and any gaps.",
        OPT_JSON | OPT_TIMEOUT, 1, 1, run_history},
    {COMMAND_VERIFY, "verify", "URL", "check every object of an archive, and its hash chain",
        "Names each object that is damaged or missing, and exits with 1 if there is one.",
        OPT_TIMEOUT, 1, 1, run_verify},
    {COMMAND_RESTORE, "restore", "SRC app.db [--bind HOST:PORT]", "restore from an archive, a backup or any SQLite database",
        "SRC is an archive's URL or a file. app.db must not exist. With --bind it becomes\n"
        "the first member of a new cluster; a file needs that. Without --bind it is a\n"
        "plain database. An archive is restored to its end, unless you choose a point.",
        OPT_SKIP_DAMAGE | OPT_TIMEOUT, 2, 2, run_restore},
    {COMMAND_RECOVER, "recover", "SRC DEST", "salvage a member's data after the majority is lost for good",
        "Writes the data of the stopped member SRC, including its log, to the new plain\n"
        "database DEST. SRC is not changed. Then run `dust start` on DEST.",
        OPT_FORCE, 2, 2, run_recover},
    {COMMAND_REFETCH, "refetch", "app.db", "fetch a deleted or replaced database from the other members",
        "Stop the programs that use app.db first. The member keeps its id and its log. A\n"
        "file that is in the way is renamed to app.db-replaced.",
        OPT_TIMEOUT, 1, 1, run_refetch},
    {COMMAND_LOG, "log", "app.db", "list the entries of the Raft log",
        "Prints the table dust_log. It works even when the cluster has no leader.",
        OPT_FOLLOW | OPT_JSON | OPT_TIMEOUT, 1, 1, run_log},
    {COMMAND_KEY, "key", "[FILE]", "generate a key for a cluster or an archive",
        "Writes the key to FILE, which must not exist, or prints it. Members need a key\n"
        "to use addresses other than loopback. Give each the same key with --keyfile.\n"
        "To encrypt an archive, pass a key with --archive-key.",
        0, 0, 1, run_key},
    {COMMAND_SQL, "sql", "\"SQL\" app.db", "run SQL statements and print their rows",
        "Separate statements with semicolons. The command stops at the first error.",
        OPT_JSON | OPT_STALE | OPT_TIMEOUT, 2, 2, run_sql},
    {COMMAND_RUN, "run", "-- PROGRAM [ARGUMENT ...]", "run an unmodified program with dust loaded",
        "The program must use the system's shared SQLite library. Databases that are\n"
        "already members need no options. Options go before the program's name. With\n"
        "--archive, the program starts when the member is running.",
        OPT_DB, 1, -1, run_run},
    {COMMAND_BENCH, "bench", "app.db", "measure this cluster against plain SQLite on the same disk",
        "Inserts and reads rows in a table dust_bench, which it creates and then drops.\n"
        "This puts the cluster under full load.",
        OPT_CLIENTS | OPT_SECONDS | OPT_JSON | OPT_TIMEOUT, 1, 1, run_bench},
};
#define N_COMMANDS (sizeof commands / sizeof commands[0])

static const struct option {
    unsigned bit;
    const char *name, *argument, *text;
} options[] = {
    {OPT_DB, "--db", "PATTERN", "databases to make members: glob patterns separated by ':'"},
    {OPT_CLIENTS, "--clients", "N,...", "numbers of concurrent clients to measure (default 1,8,64)"},
    {OPT_SECONDS, "--seconds", "S", "duration of each measurement, in seconds (default 3)"},
    {OPT_JSON, "--json", NULL, "print JSON"},
    {OPT_FOLLOW, "--follow", NULL, "keep printing new entries until interrupted"},
    {OPT_FORCE, "--force", NULL, "recover even if the cluster may be running or data is corrupt"},
    {OPT_SKIP_DAMAGE, "--force", NULL, "restore without damaged objects that hold no data"},
    {OPT_STALE, "--stale", NULL, "read what this member has, even without a leader"},
    {OPT_TIMEOUT, "--timeout", "MS", "ms to wait for a lock, a leader or an archive (default 30000)"},
};
#define N_OPTIONS (sizeof options / sizeof options[0])

/* ---- help ---- */

static void help_all(FILE *out)
{
    fputs("usage: dust SUBCOMMAND [ARGUMENT ...] [OPTION ...]\n\n"
          "Runs and manages the members of a replicated SQLite database.\n\n", out);
    for (size_t i = 0; i < N_COMMANDS; i++) {
        fprintf(out, "  %-9s %s\n", commands[i].name, commands[i].summary);
    }
    fputs("\nRun `dust SUBCOMMAND --help` for details, or `man dust` for the manual.\n"
          "`dust --version` prints the version.\n", out);
}

static void help_one(const struct command *c, FILE *out)
{
    fprintf(out, "usage: dust %s %s\n\n%c%s.\n\n%s\n", c->name, c->synopsis, toupper((unsigned char)c->summary[0]),
        c->summary + 1, c->details);
    flags_help(c, out);
    for (size_t i = 0; i < N_OPTIONS; i++) {
        if ((c->options & options[i].bit) != 0) {
            char name[64];

            snprintf(name, sizeof name, "%s %s", options[i].name, options[i].argument != NULL ? options[i].argument : "");
            fprintf(out, "  %-22s %s\n", name, options[i].text);
        }
    }
    archive_flags_help(c, out);
    if (c->id == COMMAND_SERVE) {
        http_flags_help(out);
    }
}

static const struct command *command_of(const char *name)
{
    for (size_t i = 0; i < N_COMMANDS; i++) {
        if (strcmp(commands[i].name, name) == 0) {
            return &commands[i];
        }
    }
    return NULL;
}

/* ---- the command line ---- */

static const struct option *option_of(const struct command *c, const char *name, size_t n)
{
    for (size_t i = 0; i < N_OPTIONS; i++) {
        if ((c->options & options[i].bit) != 0 && strlen(options[i].name) == n && memcmp(options[i].name, name, n) == 0) {
            return &options[i];
        }
    }
    return NULL;
}

static int set_option(struct request *r, const struct option *o, const char *value)
{
    char *end;
    long ms;

    switch (o->bit) {
    case OPT_DB:
        r->db = value;
        break;
    case OPT_JSON:
        r->json = true;
        break;
    case OPT_FOLLOW:
        r->follow = true;
        break;
    case OPT_FORCE:
    case OPT_SKIP_DAMAGE:
        r->force = true;
        break;
    case OPT_STALE:
        r->stale = true;
        break;
    case OPT_CLIENTS:
        r->clients = value;
        break;
    case OPT_SECONDS:
        ms = strtol(value, &end, 10);
        if (*value < '0' || *value > '9' || *end != '\0' || ms < 1 || ms > 86400) {
            return complain(EXIT_USAGE, "invalid --seconds '%s': expected a number from 1 to 86400", value);
        }
        r->seconds = (int)ms;
        break;
    case OPT_TIMEOUT:
        return flags_set_timeout(r, value);
    default:
        break;
    }
    return EXIT_OK;
}

/* One option at argv[*i], and its value there or behind it. */
static int take_option(struct request *r, int argc, char **argv, int *i)
{
    const char *name = argv[*i], *value = strchr(name, '=');
    const struct option *o = option_of(r->command, name, strcspn(name, "="));
    const struct member_option *m = flags_find(r->command, name, strcspn(name, "="));
    const struct http_flag *h = r->command->id == COMMAND_SERVE ? http_flags_find(name, strcspn(name, "=")) : NULL;
    const struct archive_flag *a = archive_flags_find(r->command, name, strcspn(name, "="));

    if (a != NULL && value == NULL && archive_flags_argument(a) != NULL && *i + 1 >= argc) {
        return complain(EXIT_USAGE, "the value of %s is missing: use %s %s", name, name, archive_flags_argument(a));
    }
    if (a != NULL) {
        return archive_flags_set(a, value != NULL ? value + 1 : archive_flags_argument(a) == NULL ? "1" : argv[++*i]);
    }
    if (h != NULL && value == NULL && http_flags_argument(h) != NULL && *i + 1 >= argc) {
        return complain(EXIT_USAGE, "the value of %s is missing: use %s %s", name, name, http_flags_argument(h));
    }
    if (h != NULL) {
        http_flags_set(h, value != NULL ? value + 1 : http_flags_argument(h) == NULL ? "1" : argv[++*i]);
        return EXIT_OK;
    }
    if (m != NULL && value == NULL && m->type != OPTION_SWITCH && *i + 1 >= argc) {
        return complain(EXIT_USAGE, "the value of %s is missing: use %s %s", name, name, m->argument);
    }
    if (m != NULL) {
        return flags_set(r, m, value != NULL ? value + 1 : m->type == OPTION_SWITCH ? "1" : argv[++*i]);
    }
    if (o == NULL) {
        return complain(EXIT_USAGE, "`dust %s` has no option %s. Run `dust %s --help` to list its options",
            r->command->name, name, r->command->name);
    }
    if ((o->argument == NULL) != (value == NULL) && o->argument == NULL) {
        return complain(EXIT_USAGE, "%s does not take a value", o->name);
    }
    if (o->argument != NULL && value == NULL && *i + 1 >= argc) {
        return complain(EXIT_USAGE, "the value of %s is missing: use %s %s", o->name, o->name, o->argument);
    }
    return set_option(r, o, o->argument == NULL ? NULL : value != NULL ? value + 1 : argv[++*i]);
}

/* SQL can begin with a comment, and so with two hyphens. */
static bool is_option(const struct command *c, const char *arg)
{
    return arg[0] == '-' && arg[1] == '-' &&
           !(c->id == COMMAND_SQL && (strchr(arg, '\n') != NULL || isspace((unsigned char)arg[2])));
}

static int read_line(struct request *r, int argc, char **argv)
{
    bool no_more = false;

    for (int i = 2; i < argc; i++) {
        int rv = EXIT_OK;

        if (!no_more && strcmp(argv[i], "--") == 0) {
            no_more = true;
        } else if (!no_more && (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0)) {
            help_one(r->command, stdout);
            exit(EXIT_OK);
        } else if (!no_more && is_option(r->command, argv[i])) {
            rv = take_option(r, argc, argv, &i);
        } else {
            r->args[r->n++] = argv[i];
            no_more = no_more || r->command->max < 0;
        }
        if (rv != EXIT_OK) {
            return rv;
        }
    }
    if (r->n < r->command->min || (r->command->max >= 0 && r->n > r->command->max)) {
        if (r->n < r->command->min) {
            complain(EXIT_USAGE, "too few arguments for `dust %s`", r->command->name);
        } else {
            complain(EXIT_USAGE, "unexpected argument '%s' for `dust %s`", r->args[r->command->max], r->command->name);
        }
        help_one(r->command, stderr);
        return EXIT_USAGE;
    }
    return EXIT_OK;
}

int main(int argc, char **argv)
{
    struct request r = {.timeout_ms = 30000, .seconds = 3};
    int rv;

    if (argc < 2) {
        help_all(stderr);
        return EXIT_USAGE;
    }
    if (strcmp(argv[1], "help") == 0 || strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "-h") == 0) {
        r.command = argc > 2 ? command_of(argv[2]) : NULL;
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
    r.command = command_of(argv[1]);
    if (r.command == NULL) {
        return complain(EXIT_USAGE, NO_SUBCOMMAND, argv[1]);
    }
    r.args = calloc((size_t)argc + 1, sizeof *r.args);
    if (r.args == NULL) {
        return complain(EXIT_FAILED, "out of memory");
    }
    rv = read_line(&r, argc, argv);
    rv = rv == EXIT_OK ? flags_finish(&r) : rv;
    if (rv != EXIT_OK) {
        return rv;
    }
    if (r.command->id != COMMAND_RUN &&
        !stop_init(r.command->id == COMMAND_SERVE || (r.command->id == COMMAND_ARCHIVE && !archive_flags_has_once()),
            r.command->id == COMMAND_LOG || r.command->id == COMMAND_BENCH)) {
        return complain(EXIT_FAILED, "cannot start a thread: out of memory, processes or file descriptors");
    }
    rv = r.command->run(&r);
    if (r.json && !r.follow) {
        print_json_end();
    }
    if (fflush(stdout) != 0 || ferror(stdout)) {
        return complain(EXIT_FAILED, "cannot write to standard output; the output is incomplete");
    }
    return rv;
}
