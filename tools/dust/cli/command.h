/* command - the program `dust`: what a subcommand is, and what it is given. One thread, unless said. */
#ifndef DUST_TOOLS_COMMAND_H
#define DUST_TOOLS_COMMAND_H

#include <stdbool.h>
#include <stdint.h>

#include "tools/dust/common/selection.h"

#define FLAGS_MAX 160
#define URLS_MAX 8

struct request {
    const struct command *command;
    const char *given[FLAGS_MAX];  /* the text on the command line, by the flag's number (flag_table.h) */
    const char *values[FLAGS_MAX]; /* the URI parameters, by row of the option table (member_options.h) */
    const char *urls[URLS_MAX];    /* of --archive or --to */
    unsigned n_urls;
    const char *bind, *join, *role, *keyfile, *named_member; /* from a flag or a variable */
    bool join_is_flag;
    bool may_bootstrap; /* it has bootstrap_expect */
    bool join_is_empty; /* DUST_JOIN is set, but empty */
    const char *data, *db, *clients, *lock, *health, *trap, *log_format;
    const char *config, *config_path; /* as it was given, and the file that was read; that may also have been guessed */
    bool join_is_from_config;
    const char *invitation, *setup_text; /* the latter takes the flags of `dust setup` that only go into its file */
    bool yes, undo, prints, votes_only;
    uint64_t health_timeout_ms, stop_timeout_ms;
    const char *use;      /* of `dust resume` */
    const char *new_role; /* of `dust demote` */
    bool json, follow, force, stale, refetch, builtin_sqlite, no_wait, restart, no_restart, waits, in_place, as_root;
    bool accepts;
    const char *member; /* the first database of the member that a new file is to be added to, or NULL */
    bool only_reads; /* a connection that reads only the last checkpoint will do */
    char *own_level; /* if not NULL, receives the PRAGMA that restores the consistency that the connection began with */
    struct selection files, files_exclude;
    uint64_t files_max;
    bool changes;
    uint64_t changes_keep;
    const char *webhook, *probe, *alert;
    struct selection addresses, may_differ;
    const char *after;
    struct selection tables;
    bool timeout_given;
    int timeout_ms;
    uint64_t given_timeout_ms, bench_ms;
    int n; /* what is left of the command line */
    int n_before_end_of_flags;
    char **args;
};

enum command_id {
    COMMAND_SERVE,
    COMMAND_START,
    COMMAND_JOIN,
    COMMAND_STATUS,
    COMMAND_READY,
    COMMAND_MEMBERS,
    COMMAND_REMOVE,
    COMMAND_PROMOTE,
    COMMAND_DEMOTE,
    COMMAND_TRANSFER,
    COMMAND_LEAVE,
    COMMAND_BACKUP,
    COMMAND_ARCHIVE,
    COMMAND_HISTORY,
    COMMAND_DIFF,
    COMMAND_UNDO,
    COMMAND_VERIFY,
    COMMAND_RESTORE,
    COMMAND_RECOVER,
    COMMAND_REFETCH,
    COMMAND_LOG,
    COMMAND_KEY,
    COMMAND_SQL,
    COMMAND_RUN,
    COMMAND_BENCH,
    COMMAND_DOCTOR,
    COMMAND_DATABASES,
    COMMAND_DROP,
    COMMAND_RENAME,
    COMMAND_CHANGES,
    COMMAND_ADOPT,
    COMMAND_FILES,
    COMMAND_EXEC,
    COMMAND_ADDRESS,
    COMMAND_SETUP,
    COMMAND_INVITE,
    COMMAND_REHEARSE,
    COMMAND_PAUSE,
    COMMAND_RESUME,
    COMMAND_COMPLETION,
    COMMANDS
};

struct command {
    enum command_id id;
    const char *name;
    const char *synopsis; /* behind the name */
    int min, max; /* arguments that are no options; max -1: any number, and options end at the program or at `--` */
    const char *heading; /* in `dust help`, of the group that begins with it; else NULL */
    const char *summary;
    const char *details; /* for --help; lines of at most 80 columns */
};

#endif
