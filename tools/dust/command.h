/* command - the program `dust`: what a subcommand is, what it is given, and what they share. One thread, unless said. */
#ifndef DUST_TOOLS_COMMAND_H
#define DUST_TOOLS_COMMAND_H

#include <sqlite3.h>
#include <stdbool.h>
#include <stdint.h>

#include "tools/dust/text.h"

/* Exit codes; dust(1) lists them. */
enum exit_code {
    EXIT_OK = 0,
    EXIT_FAILED = 1,  /* it was refused, or something is wrong */
    EXIT_USAGE = 2,   /* the command line makes no sense */
    EXIT_BUSY = 3,    /* no leader, no majority, or a lock held by somebody else, within the time */
    EXIT_UNKNOWN = 4, /* a transaction's outcome is not known */
    EXIT_NO_MEMBER = 5, /* the database is no member of a cluster, or does not exist */
    EXIT_MEMBER_FAILED = 6 /* of `serve`: the member has failed for good */
};

/* The options of the command itself: a bit each. Those of a member are in ext/member/option_table.c. */
enum {
    OPT_JSON = 32, OPT_TIMEOUT = 64,
    OPT_FOLLOW = 128, OPT_FORCE = 256, OPT_DB = 512, OPT_CLIENTS = 1024, OPT_SECONDS = 2048,
    OPT_STALE = 1 << 20, OPT_SKIP_DAMAGE = 1 << 21
};

#define FLAGS_MAX 32

struct request {
    const struct command *command;
    const char *values[FLAGS_MAX]; /* the URI parameters, by row of the option table (flags.h) */
    const char *bind, *join, *role, *keyfile; /* from a flag or a variable */
    bool join_is_flag;
    bool may_bootstrap; /* it has bootstrap_expect */
    bool join_is_empty; /* DUST_JOIN is set, but empty */
    const char *db, *clients;
    bool json, follow, force, stale, refetch;
    bool only_reads; /* a connection that reads only the last checkpoint will do */
    char *own_level; /* if not NULL, receives the PRAGMA that restores the consistency that the connection began with */
    bool timeout_given;
    int timeout_ms, seconds;
    int n; /* what is left of the command line */
    char **args;
};

struct command {
    const char *name;
    const char *synopsis; /* behind the name */
    const char *summary;
    const char *details; /* for --help; lines of at most 80 columns */
    unsigned options;
    int min, max; /* arguments that are no options; max -1: any number, and options end at the first of them or at `--` */
    int (*run)(struct request *r);
};

/* Print "dust: …" to stderr. Returns `code`. */
int complain(int code, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

/* ---- connect.c ---- */

#define CANNOT_REGISTER "cannot load dust into SQLite. Check that libdust.so and libsqlite3 are installed correctly"

/* Which argument is the database: that beside which a member's folder is; if none is, or both are, the last one. */
int database_argument(const struct request *r);

bool is_member(const char *path);

/* The path as SQLite resolves it, without symbolic links; the file need not exist. Returns `out`, or else `path`. */
#define REAL_PATH_SIZE 4096
const char *real_path(const char *path, char out[REAL_PATH_SIZE]);

/* Does the file have dust's header marker? With `alone`: that of a single-member cluster? (copy.c) */
bool has_marks(const char *path, bool alone);

/* Open a database that is a member's, or complain: EXIT_NO_MEMBER, EXIT_BUSY, EXIT_FAILED. */
int open_member(const struct request *r, const char *path, sqlite3 **db);

/* As open_member, to read from it or run SQL: it does not fail for want of a leader, because the statements may need
 * none. With `may_be_stale` it does not fail if a leader is known but does not answer, either. */
int open_to_read(const struct request *r, const char *path, bool may_be_stale, sqlite3 **db);

/* Open one to look at the member itself: that it has no leader, so that nothing it has can be confirmed, is a thing to
 * see, and is told on stderr. Otherwise as open_member. */
int open_to_look(const struct request *r, const char *path, sqlite3 **db);

/* Open it so that it becomes one: with the request's bind, join and so on as parameters. */
int open_new(const struct request *r, const char *path, sqlite3 **db);

/* Either, to keep it up whatever its state: it may have much to fetch, or know no leader yet. */
int open_to_serve(const struct request *r, const char *path, sqlite3 **db);

/* Open it as a program under `dust run` would, with the options in the environment. Returns SQLite's code. */
int open_to_hold(const char *path, bool may_create, sqlite3 **db);

/* Removes SQLite's "automatic extension loading failed: " from a message, wherever it occurs. SQLite puts it before the
 * reason why dust could not open a database, and it misleads: the extension did load. `text` may be NULL. Any thread. */
void strip_extension_prefix(char *text);

/* Complain about what this connection was last told. */
int complain_sql(sqlite3 *db, const char *what);

/* The exit code for an error of SQLite's. */
int exit_code(int rc);

/* One value, as text, by sqlite3_malloc; NULL on failure (the connection knows why) and for NULL. arg may be NULL. */
char *one_text(sqlite3 *db, const char *sql, const char *arg);
int64_t one_int(sqlite3 *db, const char *sql, int64_t or_else);

/* Print the text that this gives, or complain. An exit code. */
int print_answer(sqlite3 *db, const char *sql, const char *arg);

/* Say that a member which has just been made goes down with this program. */
void print_stays(const char *path);

/* ---- output.c ---- */

/* Print the rows of one statement: columns aligned under their names, or JSON objects in the command's one array.
 * SQLite's code. */
int print_rows(sqlite3_stmt *stmt, bool json);

/* Print one row as a JSON object on a line of its own, or its columns with blanks between. */
void print_row_line(sqlite3_stmt *stmt, bool json);

/* Close that array, which is empty if no row was printed. */
void print_json_end(void);

/* ---- checkpoint_status.c ---- */

/* Can this connection read only the member's last checkpoint, for want of write permission? */
bool is_checkpoint_only(sqlite3 *db);

/* Print the status that such a connection can tell, or complain. An exit code. */
int print_checkpoint_status(sqlite3 *db, bool json);

/* ---- progress.c ---- */

/* While something long is under way: if stderr is a terminal, show how it goes on by the size of the file, and of those
 * that have to do with it. `whole`: bytes it will have, 0 if not known. A thread of its own. */
struct progress;
struct progress *progress_begin(const char *what, const char *file, int64_t whole);
void progress_end(struct progress *p);

/* The size of the file and of those that have to do with it. Any thread. */
int64_t progress_bytes(const char *file);

/* ---- serve.c ---- */

/* Log an event to stderr, with the time unless a service manager's journal adds that. Any thread. */
void log_line(const char *line);

/* ---- archive_readers.c ---- */

/* Is this argument a URL, and not the name of a file? */
bool is_archive_url(const char *text);

/* Make other programs wait for the database that this process restores, or let them go on. An exit code. */
int restore_keep_programs_away(const char *path, bool is_restoring);

/* Make the plain database `path` from the archive that is the first argument. An exit code. */
int restore_from_archive(const struct request *r, const char *path);

/* ---- the subcommands ---- */

int run_serve(struct request *r);
int run_start(struct request *r);
int run_join(struct request *r);
int run_status(struct request *r);
int run_ready(struct request *r);
int run_members(struct request *r);
int run_remove(struct request *r);
int run_promote(struct request *r);
int run_demote(struct request *r);
int run_transfer(struct request *r);
int run_leave(struct request *r);
int run_backup(struct request *r);
int run_restore(struct request *r);
int run_archive(struct request *r);
int run_history(struct request *r);
int run_verify(struct request *r);
int run_recover(struct request *r);
int run_refetch(struct request *r);
int run_log(struct request *r);
int run_key(struct request *r);
int run_sql(struct request *r);
int run_run(struct request *r);
int run_bench(struct request *r);

#endif
