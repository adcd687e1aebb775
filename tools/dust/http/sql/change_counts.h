/* change_counts - lets last_insert_rowid(), changes() and total_changes() go on from another connection's values.
 *
 * A stream of libSQL's protocol stands for one connection, but borrows any session on any member. SQLite lets a program set only
 * the first of the three, so the other two functions are replaced. */
#ifndef DUST_TOOLS_HTTP_SQL_CHANGE_COUNTS_H
#define DUST_TOOLS_HTTP_SQL_CHANGE_COUNTS_H

#include <sqlite3.h>
#include <stdint.h>

struct change_counts {
    int64_t last_rowid, changes, total;
};

struct change_counter {
    sqlite3 *db;
    struct change_counts carried;
    int64_t own_total; /* the connection's, when `carried` was set */
};

/* `counter` must stay where it is. Returns SQLite's code. */
int change_counter_install(struct change_counter *counter, sqlite3 *db);

void change_counter_set(struct change_counter *counter, struct change_counts counts);

/* A statement that has changed no row leaves no trace in the connection, so the caller has to set `changes` after it. */
struct change_counts change_counter_get(const struct change_counter *counter);

#endif
