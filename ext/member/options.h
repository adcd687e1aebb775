/* options - the settings with which a member is started, joined or reopened, and where they come from.
 *
 * option_table.c lists them. Each comes from the first of these that has it: a parameter of the database's URI, a DUST_
 * variable, the member's data directory (kept.h), its default. The `dust` command passes its flags as one of the first
 * two (tools/dust/cli/member_options.h).
 *
 * Below, `name` is a database file name that came from the copy of SQLite `lib`, which stores the URI parameters after
 * the name. */
#ifndef DUST_EXT_OPTIONS_H
#define DUST_EXT_OPTIONS_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/db/database.h"
#include "vfs/file/lib.h"

#define OPTIONS_MAX 24

enum option_source { SOURCE_DEFAULT, SOURCE_KEPT, SOURCE_ENVIRONMENT, SOURCE_URI };
enum join_role { ROLE_VOTER, ROLE_STANDBY, ROLE_LATER, ROLE_SPARE };

/* The strings are borrowed, and NULL if not given. */
struct start_options {
    const char *bind;      /* the address to listen on */
    const char *join;      /* addresses of existing members, separated by commas */
    const char *advertise; /* the address at which the other members reach this one */
    const char *keyfile;
    const char *patterns; /* DUST_DB, if the join comes from there and it can match files of different names */
    const char *member;   /* the first database of the member to add this one to, or its directory */
    const char *root;     /* the directory that holds all that DUST_DB matches, if that has chosen the file */
    char *first_name;     /* as in struct node_options */
    struct database_options db;
    uint32_t election_ms;
    uint32_t join_timeout_ms;  /* how long a join waits for the cluster; 0: no limit */
    uint32_t bootstrap_expect; /* how many new members form the cluster; 0: not given */
    uint32_t refetch;          /* 1: if app.db is lost or replaced, fetch it from another member */
    enum join_role role;       /* the next two follow from it */
    bool standby;
    /* Join as a voter, but do not get promoted while this process is the host. For a process that exits soon. */
    bool vote_later;
    bool is_deferred;            /* the file is missing, and is to begin as a placeholder (first_use.h) */
    bool follows_single;         /* `bind` was the address of a member that was alone, and is replaced now */
    bool keep_variables;         /* the variables of SCOPE_KEPT change what an existing member keeps */
    uint8_t source[OPTIONS_MAX]; /* an enum option_source for each row of the table */
};

/* Sets every option to its default, or from its variable if that applies to every member and is valid. */
void start_options_init(struct start_options *o);

/* Copies the options that are not of SCOPE_MEMBER, for a forked child. */
void options_inherit(struct start_options *o, const struct start_options *parent);

/* Returns DUST_MISUSE if one of the variables that apply to every member is invalid. */
int options_check_environment(struct err *e);

/* Does the option with this parameter name come from anywhere but its default? */
bool options_given(const struct start_options *o, const char *name);

/* Does it come from the URI? */
bool options_in_uri(const struct start_options *o, const char *name);

/* The name of an option in the URI that describes the member, and not only this process's use of it; or NULL. */
const char *options_of_member_in_uri(const struct start_options *o);

/* Reads the URI parameters into *o; its strings then point into `name`.
 *
 * An unknown parameter or a bad value gives DUST_MISUSE only if the URI is clearly meant for dust: it has `bind`,
 * `join` or `vfs=dust`. That way a typing mistake is reported, and other programs can still have parameters of their
 * own. */
int options_read_uri(struct sqlite_lib *lib, const char *name, struct start_options *o, struct err *e);

/* Returns DUST_MISUSE if the URI asks for something that a member's database does not support: `immutable`,
 * `nolock` or an unknown `consistency`. */
int options_check_uri(struct sqlite_lib *lib, const char *name, struct err *e);

/* Was role=voter given, and not only the default? */
bool options_ask_for_vote(const struct start_options *o);

#endif
