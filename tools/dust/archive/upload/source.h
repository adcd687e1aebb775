/* source - a connection to the member that is being archived. For one thread at a time. */
#ifndef DUST_TOOLS_ARCHIVE_SOURCE_H
#define DUST_TOOLS_ARCHIVE_SOURCE_H

#include "tools/dust/archive/core/module.h"

/* It reads what the member has, and never waits for a leader. */
int source_open(const struct archiver_options *o, sqlite3 **db, struct err *e);

/* Has the cluster begun without tables, and committed nothing up to this head? */
bool source_is_blank(sqlite3 *db, const struct node_version *head);

/* Opens a connection that holds a read snapshot until it is closed. If the member has several databases, *db is NULL
 * instead, and the version is where a snapshot of all of them can begin. */
int source_open_pinned(const struct archiver_options *o, sqlite3 **db, struct pinned *pinned, struct err *e);

struct source_database {
    uint64_t id, index; /* the second: of the entry that made the head */
    struct vid head;    /* none: it has no content yet */
    bool is_unreadable; /* on this member */
    char name[DATABASE_NAME_MAX + 1];
};

struct source_list {
    struct root root;
    struct source_database *at; /* by ascending id, beginning with the first database */
    size_t n;
    uint64_t log_end; /* just after the names were read, so they have no later rename */
};

/* Lists the databases, without waking any. The list begins as zeros, and is to be freed in any case. */
int source_list_load(const struct archiver_options *o, sqlite3 *member, struct source_list *out, struct err *e);
void source_list_free(struct source_list *list);

/* As source_open_pinned, for a database of the list, at the version listed or a later one, and under whatever name it has
 * now. DUST_AGAIN: not yet. */
int source_open_listed(const struct archiver_options *o, sqlite3 *member, const struct source_list *list,
    const struct source_database *wanted, sqlite3 **db, struct pinned *pinned, struct err *e);

/* Is it certain that the member has no database with this id? */
bool source_is_dropped(sqlite3 *member, uint64_t id);

/* Does the member have this added database, and know of nothing that keeps it from reading it? */
bool source_is_readable(sqlite3 *member, uint64_t id);

/* Does the member know a leader? Then its cluster has a majority. */
bool source_has_leader(const struct archiver_options *o);

#endif
