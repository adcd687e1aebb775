#include "tools/dust/cli/flag_table.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "tools/dust/cli/archive_settings.h"
#include "tools/dust/http/core/module.h"
#include "vfs/util/quantity.h"

#define ARCHIVE(kind, field) GROUP_ARCHIVE, FLAG_##kind, offsetof(struct archive_settings, field)
#define HTTP(kind, field) "serve run", GROUP_HTTP, FLAG_##kind, offsetof(struct http_options, field)
#define COMMAND(kind, field) GROUP_COMMAND, FLAG_##kind, offsetof(struct request, field)
#define ARCHIVERS "serve run archive"

/* clang-format off */
static const struct flag own_flags[] = {
    {"--archive", "URL", ARCHIVERS, ARCHIVE(URL, archiver), .variable = "DUST_ARCHIVE",
        .help = "back up continuously to this URL",
        .more = "A [URL](backup.md#targets) is `file:///PATH` or `s3://BUCKET/PREFIX`. The variable can hold several, "
                "with spaces between them."},
    {"--to", "URL", "archive", ARCHIVE(URL, archiver), .help = "the same as --archive"},
    {"--archive", "URL", "restore history verify diff undo", ARCHIVE(URL, archiver), .variable = "DUST_ARCHIVE",
        .repeat = REPEAT_REFUSED, .unset = "the member's", .help = "the archive to read",
        .more = "It can stand for the argument `URL` or `SRC`. Of several in the variable, the first is used."},
    {"--archive-key", "FILE", ARCHIVERS " restore history verify diff undo", ARCHIVE(TEXT, key_path),
        .variable = "DUST_ARCHIVE_KEY", .help = "key from `dust key` that the archive is encrypted with",
        .more = "Without one, the archive holds your data and the literals in your SQL unencrypted."},
    {"--keep", "DURATION", ARCHIVERS, ARCHIVE(DURATION, archiver.keep_ms), .min = 1000, .max = DURATION_MAX_MS,
        .variable = "DUST_ARCHIVE_KEEP", .unset = "as before, or 7d", .help = "how far back a restore can go",
        .more = "The archive [records it](backup.md#retention)."},
    {"--snapshot-every", "DURATION", ARCHIVERS, ARCHIVE(DURATION, archiver.snapshot_every_ms), .min = 1000,
        .max = DURATION_MAX_MS, .variable = "DUST_ARCHIVE_SNAPSHOT_EVERY", .unset = "24h, or half of --keep",
        .help = "time between snapshots", .more = "A shorter one makes restores faster, and the archive larger."},
    {"--archive-interval", "DURATION", ARCHIVERS, ARCHIVE(DURATION, archiver.interval_ms), .min = 1,
        .max = DURATION_MAX_MS, .bare_ms = 1, .variable = "DUST_ARCHIVE_INTERVAL", .initial = "1s",
        .help = "time between uploads of the log"},
    {"--once", NULL, "archive", ARCHIVE(SWITCH, once), .help = "upload what is committed now, and exit",
        .more = "The exit code is 1 if a target keeps failing."},
    {"--restore-if-empty", NULL, "serve run", ARCHIVE(SWITCH, restore_if_empty), .variable = "DUST_RESTORE_IF_EMPTY",
        .help = "begin a new cluster with the data in the archive",
        .more = "[This happens](backup.md#after-the-loss-of-a-cluster) if there is no data and no cluster to join. "
                "Other programs wait for the restore. A database with data that is not the archive's is refused."},
    {"--at", "TIME", "restore", ARCHIVE(TIME, value), .help = "restore to this time, with its zone, or like '10m ago'",
        .more = "Without `--at`, `--index` or `--before`, an archive is [restored](backup.md#restoring) to its end."},
    {"--index", "N", "restore", ARCHIVE(NUMBER, value), .max = INT64_MAX, .help = "restore to this log index"},
    {"--since", "POINT", "restore", ARCHIVE(TEXT, since), .help = "leave out all changes after this index or time",
        .more = "This is the state before the range that `dust undo` would reverse."},
    {"--before", "TEXT", "restore history", ARCHIVE(TEXT, before), .syntax = SYNTAX_SQL,
        .help = "stop before the newest transaction with this SQL",
        .more = "The text may be any part of the SQL, in any letter case."},
    {"--database", "NAME", "restore history", ARCHIVE(LIST, databases), .help = "only this one of several databases",
        .more = "Give its name or its path. Without it, [all of them](backup.md#several-databases) are "
                "restored into a directory."},
    {"--file", "PATH", "restore history", ARCHIVE(TEXT, file), .help = "only this file or directory, even if it was deleted",
        .more = "Give its path below the data directory, or [on this machine](backup.md#one-file)."},
    {"--generation", "N", "restore history diff", ARCHIVE(NUMBER, generation), .min = 1, .max = 9999,
        .help = "use this generation of the archive only",
        .more = "Each cluster that is restored from the archive, or recovered from its cluster, is a new "
                "[generation](backup.md#generations)."},
    {"--grep", "TEXT", "history", ARCHIVE(LIST, texts), .syntax = SYNTAX_SQL,
        .help = "only transactions whose SQL has this text"},
    {"--since", "POINT", "history", ARCHIVE(TEXT, since), .help = "only transactions after this index, or from this time on"},
    {"--index", "N", "history", ARCHIVE(NUMBER, value), .max = INT64_MAX, .help = "only transactions up to this log index"},
    {"--at", "TIME", "history", ARCHIVE(TIME, value), .help = "only transactions up to this time"},
    {"--table", "NAME", "history", ARCHIVE(TABLES, tables), .help = "only changes of this table, with counts",
        .more = "It needs no recorded SQL, but room for up to two copies of the databases."},
    {"--index", "N", "diff undo", ARCHIVE(NUMBER, value), .max = INT64_MAX, .repeat = REPEAT_ONLY_IN_RANGE,
        .help = "the transaction with this log index"},
    {"--before", "TEXT", "diff undo", ARCHIVE(TEXT, before), .syntax = SYNTAX_SQL, .repeat = REPEAT_ONLY_IN_RANGE,
        .help = "the newest transaction with this SQL",
        .more = "The text may be any part of the SQL, in any letter case."},
    {"--at", "TIME", "diff undo", ARCHIVE(TIME, value), .repeat = REPEAT_ONLY_IN_RANGE,
        .help = "the last transaction up to this time"},
    {"--since", "POINT", "diff undo", ARCHIVE(TEXT, since), .help = "all changes after this index or time",
        .more = "The range ends at the point that `dust restore` would choose."},
    {"--database", "NAME", "diff undo", ARCHIVE(LIST, databases), .help = "only this one of several databases"},
    {"--table", "NAME", "diff undo", ARCHIVE(TABLES, tables), .help = "only this table"},
    {"--rows", NULL, "diff", ARCHIVE(SWITCH, prints_rows), .help = "print each row instead of the counts",
        .more = "Long values are cut short."},
    {"--json", NULL, "diff", ARCHIVE(SWITCH, prints_json), .help = "print one event in JSON, as the feed does"},
    {"--sql", NULL, "diff", ARCHIVE(SWITCH, prints_sql), .help = "print SQL that makes the same changes"},
    {"--sql", NULL, "undo", ARCHIVE(SWITCH, prints_sql), .help = "print SQL that reverses it, to edit and run yourself"},
    {"--apply", NULL, "undo", ARCHIVE(SWITCH, applies), .help = "commit the undo, instead of only trying it"},
    {"--all-requests", NULL, "undo", ARCHIVE(SWITCH, all_requests),
        .help = "undo all HTTP requests that share the transaction"},

    {"--http", "HOST:PORT", HTTP(TEXT, listen), .variable = "DUST_HTTP",
        .help = "serve rqlite's HTTP API, /metrics and the console here",
        .more = "Any address but loopback needs `--auth`. `run` needs the flag, because the variable may be meant for a "
                "`dust serve` beside it."},
    {"--http-advertise", "HOST:PORT", HTTP(TEXT, advertise), .variable = "DUST_HTTP_ADVERTISE", .unset = "--http",
        .help = "address or URL that HTTP clients use",
        .more = "The URL may end in a proxy's path prefix. If `--http` is `0.0.0.0` or `[::]`, the default is the "
                "member's own host."},
    {"--auth", "FILE", HTTP(TEXT, auth), .variable = "DUST_AUTH",
        .help = "users file for HTTP; required except on loopback",
        .more = "It has the [users and their permissions](http.md#users-and-permissions), in rqlite's JSON format."},
    {"--http-cert", "FILE", HTTP(TEXT, cert), .variable = "DUST_HTTP_CERT",
        .help = "certificate for HTTPS, in PEM format",
        .more = "The file also has its chain. The port then speaks only HTTPS."},
    {"--http-key", "FILE", HTTP(TEXT, key), .variable = "DUST_HTTP_KEY",
        .help = "private key of the certificate, in PEM format"},
    {"--http-allow-origin", "ORIGIN,...", HTTP(TEXT, allow_origin), .variable = "DUST_HTTP_ALLOW_ORIGIN", .separator = ",",
        .help = "web sites that may use the API", .more = "`*` allows all."},
    {"--http-foreign-keys", NULL, HTTP(SWITCH, foreign_keys), .variable = "DUST_HTTP_FOREIGN_KEYS",
        .help = "enforce foreign keys in SQL from HTTP"},
    {"--http-max-body", "SIZE", HTTP(SIZE, max_body), .min = 1, .max = (uint64_t)1 << 30, .initial = "16M",
        .variable = "DUST_HTTP_MAX_BODY", .help = "largest request body", .more = "The most is `1G`."},
    {"--http-max-load", "SIZE", HTTP(SIZE, max_load), .min = 1, .max = (uint64_t)1 << 50, .initial = "64G",
        .variable = "DUST_HTTP_MAX_LOAD", .help = "largest body for /db/load and /boot"},
    {"--http-max-header", "SIZE", HTTP(SIZE, max_header), .min = 4096, .max = 16 << 20, .initial = "128K",
        .variable = "DUST_HTTP_MAX_HEADER", .help = "room for the URL and the headers",
        .more = "This is the memory of one connection."},
    {"--http-max-depth", "N", HTTP(NUMBER, max_depth), .min = 1, .max = 1000, .initial = "16",
        .variable = "DUST_HTTP_MAX_DEPTH", .help = "deepest nesting of JSON"},
    {"--http-max-connections", "N", HTTP(NUMBER, max_connections), .min = 1, .max = 100000, .initial = "2048",
        .variable = "DUST_HTTP_MAX_CONNECTIONS", .help = "most connections at a time",
        .more = "It is lowered, with a warning, if the limit on open files is too small."},
    {"--http-statement-timeout", "DURATION", HTTP(DURATION, statement_ms), .min = 1, .max = INT_MAX, .bare_ms = 1,
        .initial = "60s", .variable = "DUST_HTTP_STATEMENT_TIMEOUT", .help = "longest time for one statement"},
    {"--http-idle-timeout", "DURATION", HTTP(DURATION, idle_ms), .min = 1000, .max = INT_MAX, .bare_ms = 1,
        .initial = "5m", .variable = "DUST_HTTP_IDLE_TIMEOUT", .help = "longest silence of a client",
        .more = "A connection on which the client sends or reads nothing for that long is closed."},

    {"--config", "NAME", "run serve exec address invite rehearse pause resume status ready doctor members databases log changes "
        "sql bench remove promote demote transfer leave backup history diff undo verify files", COMMAND(TEXT, config),
        .repeat = REPEAT_REFUSED, .help = "use the flags in /etc/dust/NAME.flags, or in a file",
        .more = "`run` and `serve` take [its flags](setup.md#the-file-of-flags), and the others the member's path. All but "
                "`run`, `serve` and `leave` use the machine's only such file if their path is missing."},
    {"--data", "DIR", "setup", COMMAND(TEXT, setup_text), .help = "the directory with all of the service's data"},
    {"--invitation", "FILE", "setup", COMMAND(TEXT, invitation), .help = "join with the invitation in FILE; - asks for it"},
    {"--vote-only", NULL, "setup", COMMAND(SWITCH, votes_only), .help = "join without the application, as a third vote"},
    {"--bind", "HOST:PORT", "setup", COMMAND(TEXT, setup_text), .unset = "port 4001", .help = "address to listen on"},
    {"--advertise", "HOST:PORT", "setup", COMMAND(TEXT, setup_text), .help = "address that other members connect to"},
    {"--join", "HOST:PORT,...", "setup", COMMAND(TEXT, setup_text), .separator = ",",
        .help = "members to try besides those in the invitation"},
    {"--address", "IP", "run setup address", COMMAND(LIST, addresses), .help = "an address that follows the application",
        .more = "It is a free IPv4 or IPv6 address of the machines' network. [The holder has it](production.md#one-address) while "
                "the program runs."},
    {"--may-differ", "NAME", "run setup", COMMAND(LIST, may_differ), .help = "a file or variable that differs between the machines",
        .more = "The doctor does not [compare it](setup.md#machines-that-differ). A file is named as in the doctor's warning, or "
                "by a pattern."},
    {"--probe", "HOST:PORT", "serve run setup", COMMAND(TEXT, probe), .variable = "DUST_PROBE",
        .help = "answer a load balancer's probes, and serve metrics",
        .more = "[It serves](production.md#in-a-cloud) no data, and needs no login."},
    {"--alert", "TARGET", "doctor setup", COMMAND(TEXT, alert), .syntax = SYNTAX_SHELL, .variable = "DUST_ALERT",
        .repeat = REPEAT_REFUSED, .help = "keep watching, and send alerts to this URL or command",
        .more = "[Each alert](production.md#alerts) is sent once for the cluster. If the URL holds a secret, use the variable."},
    {"--accept", NULL, "doctor", COMMAND(SWITCH, accepts), .help = "stop warning of the protection that is gone now"},
    {"--undo", NULL, "setup", COMMAND(SWITCH, undo), .help = "take this machine out, and go back to plain SQLite"},
    {"--print", NULL, "setup", COMMAND(SWITCH, prints), .help = "only show the plan and the files"},
    {"--yes", NULL, "setup rehearse", COMMAND(SWITCH, yes), .help = "do not ask first"},
    {"--lock", "NAME", "pause resume rehearse", COMMAND(TEXT, lock), .repeat = REPEAT_REFUSED, .unset = "the only one",
        .help = "the lock of the application"},
    {"--use", "SIDE", "resume", COMMAND(TEXT, use), .repeat = REPEAT_WARNS, .unset = "the directory, if sound",
        .help = "whose data counts: directory, even if empty, or cluster"},
    {"--timeout", "DURATION", "setup rehearse pause resume", COMMAND(DURATION, given_timeout_ms), .max = INT_MAX,
        .bare_ms = 1, .unset = "60s", .help = "wait for the application to start or to stop"},
    {"--data", "DIR", "run", COMMAND(TEXT, data), .variable = "DUST_DATA", .repeat = REPEAT_WARNS,
        .help = "replicate all of the program's data, which is below DIR",
        .more = "It [implies](applications.md#one-flag) a lock, `--restart` and `--transactions auto`. "
                "The variable has no effect beside `--db`, and the program does not inherit it."},
    {"--db", "PATTERN", "run", COMMAND(TEXT, db), .variable = "DUST_DB", .separator = ":",
        .help = "databases to replicate: globs separated by ':'",
        .more = "[One member](applications.md#several-databases) holds all files that match. "
                "Without it, `run` creates no new members, and warns if `--bind` is given."},
    {"--builtin-sqlite", NULL, "run setup", COMMAND(SWITCH, builtin_sqlite),
        .help = "give the view to the system's SQLite too",
        .more = "A program [with its own SQLite](applications.md#programs-with-their-own-sqlite) gets the view without it."},
    {"--trap", "OPENS", "run", COMMAND(TEXT, trap), .initial = "all", .variable = "DUST_TRAP",
        .help = "which opens the view looks at: all, sqlite or none",
        .more = "With `sqlite`, the program may use io_uring, but [a copy can be stale](files.md#go-and-static-programs). "
                "With `none` there is no view, so set-user-ID helpers work, and only the system's SQLite can write. "
                "See [the limits of that](applications.md#without-the-filter)."},
    {"--lock", "NAME", "run", COMMAND(TEXT, lock), .repeat = REPEAT_WARNS,
        .help = "run the program only while this member holds the lock",
        .more = "The other members [wait for it](applications.md#one-running-copy). A name has up to 63 letters, digits, "
                "`.`, `_` and `-`."},
    {"--files", "DIR", "run setup", COMMAND(LIST, files), .variable = "DUST_FILES",
        .help = "replicate the other files in DIR too",
        .more = "It needs `--lock`. A commit or a flush [waits for the files](uploads.md) that were written before it. "
                "The variable has `:` between directories."},
    {"--files-exclude", "PATTERN", "run setup", COMMAND(LIST, files_exclude), .variable = "DUST_FILES_EXCLUDE",
        .help = "leave out this name or path",
        .more = "It may have wildcards. The variable has `:` between patterns."},
    {"--files-max", "SIZE", "run", COMMAND(SIZE, files_max), .min = 1, .max = (uint64_t)32 << 30,
        .unset = "none", .variable = "DUST_FILES_MAX", .help = "commits do not wait for a larger new file",
        .more = "It is [stored meanwhile](uploads.md#large-and-busy-files). They do once it has been stored or flushed."},
    {"--health", "CHECK", "run setup", COMMAND(TEXT, health), .syntax = SYNTAX_SHELL, .repeat = REPEAT_WARNS,
        .help = "replace the program if this URL or command keeps failing",
        .more = "A URL passes with a status below 400, and a shell command if it exits with 0. "
                "[The manual](applications.md#hangs-and-crashes) has the times."},
    {"--health-timeout", "DURATION", "run setup", COMMAND(DURATION, health_timeout_ms), .min = 1000, .max = 86400000,
        .bare_ms = 1000, .initial = "8s", .help = "how long the check may fail",
        .more = "A program that does not answer but keeps committing gets 15 times as long."},
    {"--stop-timeout", "DURATION", "run setup", COMMAND(DURATION, stop_timeout_ms), .min = 100, .max = 86400000,
        .bare_ms = 1000, .initial = "10s", .help = "time between SIGTERM and SIGKILL",
        .more = "It applies when the lock moves, and to a pause. `setup` takes the unit's `TimeoutStopSec`."},
    {"--restart", NULL, "run", COMMAND(SWITCH, restart), .help = "keep the member running, and restart a program that exits",
        .more = "With `--lock`, the lock goes to another member first."},
    {"--no-restart", NULL, "run", COMMAND(SWITCH, no_restart), .help = "with --data, exit when the program does"},
    {"--wait", NULL, "exec", COMMAND(SWITCH, waits), .help = "run it whenever this machine runs the program",
        .more = "This is for a worker. It is stopped when the lock moves, and started again when the lock returns."},
    {"--as-root", NULL, "exec", COMMAND(SWITCH, as_root), .help = "stay root, as a backup tool needs to",
        .more = "What the command creates in the directory goes to the user of `dust run` when it ends."},
    {"--no-wait", NULL, "run", COMMAND(SWITCH, no_wait), .help = "exit with 3 if another process holds the lock"},
    {"--lock", "NAME", "ready", COMMAND(TEXT, lock), .repeat = REPEAT_REFUSED,
        .help = "ask instead whether this member holds the lock",
        .more = "It fails if all of the member's databases are blocked. With `dust run --health`, the program has to pass "
                "its check too."},
    {"--lock", "NAME", "transfer", COMMAND(TEXT, lock), .repeat = REPEAT_REFUSED,
        .help = "move this lock instead of the leadership"},
    {"--role", "ROLE", "demote", COMMAND(TEXT, new_role), .initial = "standby", .help = "standby or spare"},
    {"--changes", NULL, "serve run", COMMAND(SWITCH, changes), .variable = "DUST_CHANGES",
        .help = "keep a feed of the rows that change",
        .more = "The [feed](changes.md#follow-the-changes) keeps a copy of the databases in the state directory."},
    {"--changes-keep", "SIZE", "serve run", COMMAND(SIZE, changes_keep), .min = 4096, .max = (uint64_t)1 << 50,
        .initial = "256M", .variable = "DUST_CHANGES_KEEP", .help = "how much of the feed is kept",
        .more = "Events are also removed after 7 days."},
    {"--webhook", "URL", "serve run", COMMAND(TEXT, webhook), .variable = "DUST_WEBHOOK", .repeat = REPEAT_WARNS,
        .help = "post the rows that change to this URL, as rqlite does",
        .more = "It implies `--changes`. One member sends at a time. If the URL "
                "holds a secret, use the variable."},
    {"--after", "CURSOR", "changes", COMMAND(TEXT, after), .help = "go on after this event; 0 for all that are kept"},
    {"--table", "NAME", "changes", COMMAND(TABLES, tables), .help = "only this table"},
    {"--follow", NULL, "changes", COMMAND(SWITCH, follow), .help = "keep printing new events until interrupted"},
    {"--clients", "N,...", "bench", COMMAND(TEXT, clients), .initial = "1,8,64", .separator = ",",
        .help = "numbers of concurrent clients to measure", .more = "Give up to 16 numbers from 1 to 512."},
    {"--seconds", "DURATION", "bench", COMMAND(DURATION, bench_ms), .min = 1, .max = 86400000, .bare_ms = 1000,
        .initial = "3s", .help = "length of each measurement"},
    {"--json", NULL, "status doctor members databases log sql bench history", COMMAND(SWITCH, json), .help = "print JSON",
        .more = "The output is one array of objects, with the column names as keys. It holds the rows of all "
                "statements, and is complete even after an error. BLOBs are hex strings, infinity is `1e999`, and "
                "bytes that are not UTF-8 become U+FFFD."},
    {"--log-format", "FORMAT", ARCHIVERS, COMMAND(TEXT, log_format), .variable = "DUST_LOG_FORMAT", .initial = "text",
        .help = "log as text or as json",
        .more = "With `json`, each [line](operations.md#the-log) is an object with `time`, `level` and `message`."},
    {"--follow", NULL, "log", COMMAND(SWITCH, follow), .help = "keep printing new entries until interrupted",
        .more = "With `--json`, it prints one object per line."},
    {"--force", NULL, "recover", COMMAND(SWITCH, force),
        .help = "recover even if the cluster may be running or data is corrupt"},
    {"--in-place", NULL, "recover", COMMAND(SWITCH, in_place),
        .help = "replace the member's databases, instead of writing DEST"},
    {"--force", NULL, "restore", COMMAND(SWITCH, force), .help = "restore without damaged objects that hold no data",
        .more = "The end of the archive is taken as it is found."},
    {"--stale", NULL, "sql backup", COMMAND(SWITCH, stale), .help = "read what this member has, even without a leader",
        .more = "The data may be out of date."},
    {"--timeout", "DURATION", "serve start join status ready doctor members remove promote demote transfer leave "
        "databases drop rename backup archive history diff undo verify restore refetch adopt log changes sql bench",
        COMMAND(DURATION, given_timeout_ms),
        .max = INT_MAX, .bare_ms = 1, .unset = "30s", .help = "wait for a lock, a leader or an archive",
        .more = "It also limits the wait for the host process and for a membership change. It sets the option "
                "`timeout`, and so limits commits and joins. It does not limit work that makes progress, such as a "
                "long query."},
};
/* clang-format on */
#define OWN_FLAGS (sizeof own_flags / sizeof own_flags[0])

_Static_assert(OPTIONS_MAX + OWN_FLAGS <= FLAGS_MAX, "raise FLAGS_MAX");

/* The library's options come first. */
static struct flag flags[FLAGS_MAX];

/* Returns an option's default as a user would write it, or NULL if none is shown. */
static const char *initial_value(const struct member_option *opt, char out[DURATION_TEXT_SIZE])
{
    struct start_options defaults = {.bind = NULL};

    if (opt->type == OPTION_CHOICE) {
        option_put(opt, &defaults, opt->initial);
        return option_text(opt, &defaults, out);
    }
    if (opt->type != OPTION_NUMBER || opt->scope == SCOPE_MEMBER) {
        return NULL;
    }
    if (strcmp(opt->argument, OPTION_DURATION) == 0) {
        return duration_text(opt->initial, out);
    }
    snprintf(out, DURATION_TEXT_SIZE, "%u%s", opt->initial, strcmp(opt->argument, OPTION_KIB) == 0 ? "K" : "");
    return out;
}

/* Makes the row of the table of flags for one of the library's options. */
static struct flag flag_of_option(const struct member_option *opt)
{
    static struct {
        char name[OPTION_NAME_MAX], variable[OPTION_NAME_MAX], initial[DURATION_TEXT_SIZE];
    } texts[OPTIONS_MAX];
    size_t i = (size_t)(opt - option_table);
    struct flag flag = {.kind = FLAG_OPTION, .option = opt, .help = opt->help};

    flag.name = option_spelling(opt, FORM_FLAG, texts[i].name);
    flag.variable = option_spelling(opt, FORM_VARIABLE, texts[i].variable);
    flag.initial = initial_value(opt, texts[i].initial);
    flag.argument = opt->type == OPTION_SWITCH ? NULL : opt->argument;
    flag.separator = opt->type == OPTION_ADDRESSES ? "," : NULL;
    flag.group = opt->scope == SCOPE_MEMBER ? GROUP_MEMBER : GROUP_TUNING;
    flag.group = opt->scope == SCOPE_KEPT ? GROUP_TRANSACTIONS : flag.group;
    flag.subcommands = opt == option_named("timeout") ? "run" : opt->subcommands; /* the others have the command's */
    return flag;
}

const struct flag *flag_at(size_t number)
{
    if (flags[0].name == NULL) {
        for (size_t i = 0; i < option_count; i++) {
            flags[i] = flag_of_option(&option_table[i]);
        }
        memcpy(flags + option_count, own_flags, sizeof own_flags);
    }
    return number < option_count + OWN_FLAGS ? &flags[number] : NULL;
}

size_t flag_number(const struct flag *flag)
{
    return (size_t)(flag - flags);
}

bool command_is_among(const struct command *c, const char *names)
{
    for (const char *at = names; *at != '\0'; at += *at == ' ') {
        size_t n = strcspn(at, " ");

        if (n == strlen(c->name) && strncmp(at, c->name, n) == 0) {
            return true;
        }
        at += n;
    }
    return false;
}

bool flag_belongs_to(const struct flag *flag, const struct command *c)
{
    return command_is_among(c, flag->subcommands);
}

const struct flag *flag_find(const struct command *c, const char *name, size_t n)
{
    const struct flag *flag;

    for (size_t i = 0; (flag = flag_at(i)) != NULL; i++) {
        if (strlen(flag->name) == n && memcmp(flag->name, name, n) == 0 && flag_belongs_to(flag, c)) {
            break;
        }
    }
    return flag;
}

bool flag_adds(const struct flag *flag)
{
    bool is_list = flag->kind == FLAG_URL || flag->kind == FLAG_TABLES || flag->kind == FLAG_LIST;

    return flag->separator != NULL || (is_list && flag->repeat != REPEAT_REFUSED);
}

const char *flag_group_title(enum flag_group group)
{
    static const char *const titles[GROUPS] = {
        "Member flags", "Transaction flags", "Tuning flags", "Archive flags", "HTTP flags", "General flags"};

    return titles[group];
}
