/* http_database - a database that the server has open: the member's first one, or an added one that was asked for lately.
 *
 * It stands for one id. A name that is dropped and created again gets a new `struct http_database`. Any thread. */
#ifndef DUST_TOOLS_HTTP_HTTP_DATABASE_H
#define DUST_TOOLS_HTTP_HTTP_DATABASE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#define HTTP_DATABASE_DROPPED "the database was dropped or renamed. GET /databases lists those that exist"

/* The inserts that run or wait (combine.c), under that file's mutex. */
struct combining {
    struct waiting_insert *first, *last;
    unsigned running;
};

/* All zeros, except for the first five, which do not change while requests use it. */
struct http_database {
    struct server *server;
    uint64_t id;      /* 0 for the first database */
    const char *path; /* absolute, and without links */
    struct sessions *sessions;
    struct queue *queue;

    struct combining combining, combining_of_streams;

    /* rqlite has one write connection, so a statement that sets neither value reports those of an earlier request. */
    _Atomic int64_t last_insert_id, rows_affected;
};

/* Is it the first database of a directory member, which must hold no tables? */
bool http_database_is_directory(const struct http_database *d);

/* Has the file at this path stopped being the database with this id? It reads the file's label. */
bool http_database_is_gone(const char *path, uint64_t id);

/* Changes when the database is renamed, which ends its connections, even if it has its old name again. */
uint64_t http_database_stamp(const struct http_database *d);

#endif
