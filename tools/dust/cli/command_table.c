#include "tools/dust/cli/command_table.h"

#include <string.h>

/* clang-format off */
const struct command command_table[COMMANDS] = {
    {COMMAND_SETUP, "setup", "NAME --data DIR|--invitation -", 0, 1, "Replicate a service",
        "put a systemd service under dust, or add this machine to one",
        "NAME is the service's unit. With --data, this machine begins the cluster, and\n"
        "the service restarts once. With --invitation, it joins without data of its own.\n"
        "Without such a unit, it prints the `dust run` line instead. It shows its plan\n"
        "and asks first. If it is interrupted, run it again."},
    {COMMAND_INVITE, "invite", "", 0, 0, NULL,
        "print the invitation for `dust setup` on another machine",
        "The invitation contains the cluster key, so keep it secret. It works for any\n"
        "number of machines, until the key is replaced."},
    {COMMAND_REHEARSE, "rehearse", "DIR", 1, 1, NULL,
        "run the application on each machine in turn, and bring it back",
        "It asks first, and prints how long each pause was. It exits with 1 if a machine\n"
        "fails. The application then returns at once."},
    {COMMAND_PAUSE, "pause", "DIR", 1, 1, NULL,
        "stop the application without a failover",
        "The pause lasts until `dust resume`, also across restarts. Meanwhile the\n"
        "databases on this machine are plain SQLite files. You can copy, change or\n"
        "replace its directory with any tool."},
    {COMMAND_RESUME, "resume", "DIR", 1, 1, NULL,
        "start the application again after `dust pause`",
        "What the paused machine's directory holds becomes the cluster's data, and the\n"
        "application starts there. If that machine is down, another takes over."},
    {COMMAND_SERVE, "serve", "app.db|DIR [--bind HOST:PORT [--join HOST:PORT,...]]", 1, 1, "Run a member",
        "run a member in the foreground until it is stopped",
        "If app.db is not a member yet, --bind starts a new cluster, and --bind with\n"
        "--join joins an existing one. After that the path is enough. Events are logged\n"
        "to stderr. Stop it with Ctrl-C or SIGTERM. SIGHUP reloads its keys, its users\n"
        "and its certificate.\n"
        "\n"
        "A directory's member holds every database below it. SQLite files that are there\n"
        "at the start are imported. End the name of a new directory with a slash."},
    {COMMAND_RUN, "run", "--data DIR -- PROGRAM [ARGUMENT ...]", 1, -1, NULL,
        "run an unmodified program on replicated data",
        "With --data, the databases and files below DIR are replicated, and one machine at\n"
        "a time runs the program. With --db instead, only the databases that it matches\n"
        "are, and every machine runs the program. Databases that are already members need\n"
        "no options. Options go before the program's name."},
    {COMMAND_EXEC, "exec", "DIR -- COMMAND [ARGUMENT ...]", 2, -1, NULL,
        "run a command on the data of `dust run --data`",
        "Use it for admin commands, workers and cron jobs. It runs only on the machine\n"
        "that runs the program, and exits with 3 on the others. If no machine does, it\n"
        "takes the lock for one run. Under root, it runs as the user of `dust run`,\n"
        "unless it has --as-root."},
    {COMMAND_ADDRESS, "address", "DIR --address IP", 1, 1, NULL,
        "give this machine an address while it runs the application",
        "Run it as root on every machine, beside `dust run --data DIR` with the same\n"
        "--address. `dust setup --address` does that for you. The address expires by\n"
        "itself before another machine can take the application over."},
    {COMMAND_START, "start", "app.db|DIR --bind HOST:PORT", 1, 1, NULL,
        "start a new cluster with this database as its first member",
        "The database keeps its contents, and is created if it does not exist. The\n"
        "command then exits: use `dust serve` or your program to keep the member running.\n"
        "With a directory, all SQLite files below it are imported."},
    {COMMAND_JOIN, "join", "app.db|DIR --bind HOST:PORT --join HOST:PORT,...", 1, 1, NULL,
        "join an existing cluster with a new, empty database",
        "The command exits when the new member has received the data. Use `dust serve` or\n"
        "your program to keep it running; it becomes a voter only then."},
    {COMMAND_STATUS, "status", "app.db", 1, 1, "Use and inspect a member",
        "show the state of this member",
        "Prints the table dust_status. It works even when the cluster has no leader."},
    {COMMAND_READY, "ready", "app.db", 1, 1, NULL,
        "exit with 0 if the member is running, caught up and has a leader",
        "Otherwise it prints the reason and exits with 1, within a second unless --timeout\n"
        "says otherwise. It never starts the member. Use it for health checks."},
    {COMMAND_DOCTOR, "doctor", "app.db", 1, 1, NULL,
        "say what is wrong or risky in the cluster, and how to mend it",
        "It exits with 0 if the cluster is healthy, 1 after a warning, 2 if something is\n"
        "critical, and 3 if it cannot look. It never starts the member, and waits for it\n"
        "for 5s unless --timeout says otherwise."},
    {COMMAND_MEMBERS, "members", "app.db", 1, 1, NULL,
        "list the members of the cluster",
        "Prints the table dust_members. It works even when the cluster has no leader."},
    {COMMAND_DATABASES, "databases", "app.db|DIR", 1, 1, NULL,
        "list the databases of the member",
        "Prints the table dust_databases. It works even when the cluster has no leader."},
    {COMMAND_LOG, "log", "app.db", 1, 1, NULL,
        "list the entries of the Raft log",
        "Prints the table dust_log. It works even when the cluster has no leader."},
    {COMMAND_CHANGES, "changes", "app.db|DIR [--follow]", 1, 1, NULL,
        "print the rows that transactions have changed",
        "Prints one line of JSON for each transaction, in the order of the commits. The\n"
        "member has to run with --changes. Without --after, it begins with the oldest\n"
        "transaction that is kept, or with --follow, with the next one. With a directory,\n"
        "it prints the changes of all databases."},
    {COMMAND_SQL, "sql", "\"SQL\"|- app.db", 2, 2, NULL,
        "run SQL statements and print their rows",
        "Separate statements with semicolons. The command stops at the first error.\n"
        "With -, or with only app.db, it reads them from standard input, as in\n"
        "`dust sql app.db < dump.sql`. Input that is cut or is not UTF-8 changes nothing.\n"
        "Below a directory that is a member, SQL that writes creates or imports the file."},
    {COMMAND_BENCH, "bench", "app.db", 1, 1, NULL,
        "measure this cluster against plain SQLite on the same disk",
        "Inserts and reads rows in a table dust_bench, which it creates and then drops.\n"
        "This puts the cluster under full load."},
    {COMMAND_REMOVE, "remove", "ID app.db", 2, 2, "Change the cluster",
        "remove a member from the cluster",
        "ID is the id, address or host of the member to remove. app.db is the database\n"
        "of a member on this machine."},
    {COMMAND_PROMOTE, "promote", "ID app.db", 2, 2, NULL,
        "make a standby or a spare a voter",
        "ID is the member's id, address or host. Voters count towards a majority."},
    {COMMAND_DEMOTE, "demote", "ID app.db", 2, 2, NULL,
        "make a member a standby or a spare",
        "ID is the member's id, address or host. A standby receives all data but\n"
        "does not count towards a majority. A spare is a standby that replaces a voter."},
    {COMMAND_TRANSFER, "transfer", "ID app.db", 2, 2, NULL,
        "transfer the leadership, or a named lock, to another member",
        "ID is the id, address or host of the voter that should become the leader. With\n"
        "--lock, the holder's program is stopped, and that member's is started."},
    {COMMAND_DROP, "drop", "FILE|DIR [NAME]", 1, 2, NULL,
        "remove a database from all members",
        "Each member renames its copy to FILE-dropped-ID, a plain database. With NAME,\n"
        "as `dust databases` lists it, the first argument only says which member is meant.\n"
        "A member that was started on one file cannot drop that file.\n"
        "Under `dust run --data`, the copy is kept in .deleted-dust for a day instead."},
    {COMMAND_RENAME, "rename", "FROM TO", 2, 2, NULL,
        "rename a database, or a directory of them, on all members",
        "FROM and TO are paths below the member's root. A file may go to a directory.\n"
        "Open connections get an error. Other files in a directory stay where they are.\n"
        "A member that was started on one file cannot rename that file."},
    {COMMAND_LEAVE, "leave", "app.db", 1, 1, NULL,
        "leave the cluster and make the database a plain one again",
        "app.db keeps its data. The state directory app.db-dust is deleted, and the\n"
        "member's `dust serve` exits. All other databases of the member become plain too."},
    {COMMAND_KEY, "key", "[FILE]", 0, 1, NULL,
        "generate a key for a cluster or an archive",
        "Writes the key to FILE, which must not exist, or prints it. Members need a key\n"
        "to use addresses other than loopback. Give each the same key with --keyfile.\n"
        "To encrypt an archive, pass a key with --archive-key."},
    {COMMAND_BACKUP, "backup", "DEST app.db|DIR", 2, 2, "Back up and restore",
        "copy a consistent snapshot to a plain SQLite file",
        "DEST must not exist. Reads and writes continue during the backup. With a\n"
        "directory, DEST becomes a directory with a copy of each of the member's\n"
        "databases. They are copied one after the other. If DEST is -, one database goes\n"
        "to standard output, from a temporary copy in $TMPDIR or /var/tmp."},
    {COMMAND_ARCHIVE, "archive", "app.db --archive URL", 1, 1, NULL,
        "back up continuously to a directory or to S3",
        "Uploads a snapshot, and then each second's transactions, until it is stopped. It\n"
        "may run on every member. For s3://, dust reads the AWS_ variables and ~/.aws, as\n"
        "the AWS tools do."},
    {COMMAND_HISTORY, "history", "app.db|URL", 1, 1, NULL,
        "list the transactions in an archive",
        "Prints the index, time, member and SQL of each, oldest first, and any gaps.\n"
        "With --table it lists those that changed the table, also if they have no SQL.\n"
        "With --file it lists the versions of a file or a directory."},
    {COMMAND_DIFF, "diff", "app.db|URL", 1, 1, NULL,
        "show the rows that a transaction in an archive has changed",
        "Without --index, --before or --at, it is the last transaction. With --since it\n"
        "is the range up to that point. It needs room for two copies of the database in\n"
        "$TMPDIR or /var/tmp."},
    {COMMAND_UNDO, "undo", "app.db --index N|--since POINT|\"SQL\" [--apply]", 1, 2, NULL,
        "reverse transactions, and keep everything written since",
        "SQL is any part of the transaction's text; the newest match is taken. With\n"
        "--since it is all transactions after that point, up to --index, --at, --before\n"
        "or the end. app.db may be a member's directory. It prints its plan, and changes\n"
        "nothing without --apply. If a row has changed since, or a constraint would\n"
        "break, it lists the conflicts and changes nothing."},
    {COMMAND_VERIFY, "verify", "app.db|URL", 1, 1, NULL,
        "check every object of an archive, and its hash chain",
        "Names each object that is damaged or missing, and exits with 1 if there is one."},
    {COMMAND_RESTORE, "restore", "SRC app.db [--bind HOST:PORT]", 2, 2, NULL,
        "restore from an archive, a backup or any SQLite database",
        "SRC is an archive's URL, a member that has an archive, or a file. app.db must\n"
        "not exist. With --bind it becomes the first member of a new cluster; a file\n"
        "needs that. Without --bind it is a plain database. An archive is restored to\n"
        "its end, unless you choose a point.\n"
        "If it has several databases, app.db is a directory that gets all of them.\n"
        "If SRC is -, a database is read from standard input and checked. If app.db is -,\n"
        "one database or file goes to standard output. Neither needs --bind."},
    {COMMAND_RECOVER, "recover", "SRC DEST|--in-place", 1, 2, NULL,
        "salvage a member's data after the majority is lost for good",
        "Writes the data of the stopped member SRC, including its log, to the new plain\n"
        "database or directory DEST. SRC is not changed. With --in-place, all the\n"
        "member's databases become plain where they are, and the old ones are set aside.\n"
        "Your usual `dust run` or `dust serve` then begins a new cluster with them."},
    {COMMAND_REFETCH, "refetch", "app.db", 1, 1, NULL,
        "fetch a deleted or replaced database from the other members",
        "Stop the programs that use app.db first. The member keeps its id and its log. A\n"
        "file that is in the way is renamed to app.db-replaced."},
    {COMMAND_ADOPT, "adopt", "FILE", 1, 1, NULL,
        "make a file that blocks a database its content on all members",
        "Use it after copying a backup over an added database. It needs a majority of the\n"
        "members. The former content is kept as FILE-replaced."},
    {COMMAND_FILES, "files", "use|forget FILE|DIR", 2, 2, NULL,
        "decide about the files of `dust run --files`",
        "`use` chooses this machine's files and flags if the members differ. `forget` ends\n"
        "the reports of large files that a former holder of the lock never stored."},
    {COMMAND_COMPLETION, "completion", "bash|zsh|fish", 1, 1, "Set up your shell",
        "print a script that completes dust's subcommands and flags",
        "To load it, add one of these lines to your shell's startup file:\n"
        "\n"
        "    source <(dust completion bash)\n"
        "    source <(dust completion zsh)     # after compinit\n"
        "    dust completion fish | source"},
};
/* clang-format on */

const struct command *command_named(const char *name)
{
    for (size_t i = 0; i < COMMANDS; i++) {
        if (strcmp(command_table[i].name, name) == 0) {
            return &command_table[i];
        }
    }
    return NULL;
}

bool command_runs_program(const struct command *c)
{
    return c->max < 0;
}
