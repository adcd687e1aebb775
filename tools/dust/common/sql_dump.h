/* sql_dump - runs the statements by which a dump writes SQLite's own tables, for /db/load and `dust sql`.
 *
 * They depend on the SQLite that has made the dump, and a bad one could make the whole database unreadable. One thread. */
#ifndef DUST_TOOLS_COMMON_SQL_DUMP_H
#define DUST_TOOLS_COMMON_SQL_DUMP_H

#include <sqlite3.h>
#include <stdbool.h>

#define DUMP_HAS_ERRORS                                                                                                \
    "the dump says that it is incomplete, because its database is damaged. Make one with `sqlite3 FILE .recover`"

struct dump_target {
    sqlite3 *db;
    void *ctx;
    bool (*run)(void *ctx, const char *sql);  /* runs statements, and reports a failure itself */
    void (*fail)(void *ctx, const char *why); /* NULL stands for the connection's error */
    void (*allow_shadow_tables)(void *ctx);   /* before a virtual table is declared; may be NULL */
};

/* Runs one statement, of any kind. Returns false after a failure has been reported. */
bool sql_dump_run(const struct dump_target *t, const char *sql);

/* Is this the comment with which the sqlite3 shell ends the dump of a damaged database, after a ROLLBACK? */
bool sql_dump_ends_with_errors(const char *last_comments);

#endif
