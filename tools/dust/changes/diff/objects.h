/* objects - the tables, indexes, views and triggers of one version of a database. */
#ifndef DUST_TOOLS_CHANGES_DIFF_OBJECTS_H
#define DUST_TOOLS_CHANGES_DIFF_OBJECTS_H

#include <sqlite3.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "vfs/util/err.h"

/* In an order in which they can be created. The rows are inserted before the indexes. */
enum object_kind {
    KIND_TABLE,
    KIND_VIEW,
    KIND_SQLITE_TABLE, /* sqlite_sequence and the like */
    KIND_SHADOW,       /* a table in which a virtual table keeps its data */
    KIND_FTS,          /* a full-text table with content of its own */
    KIND_EXTERNAL_FTS, /* one that indexes another table */
    KIND_VIRTUAL,      /* any other virtual table, and a full-text table that cannot be made from its content */
    KIND_INDEX,
    KIND_TRIGGER
};

/* Does a virtual table refer to a table's hidden rowids? */
enum rowid_use { ROWIDS_UNUSED, ROWIDS_MAY_BE_USED, ROWIDS_USED };

struct db_object {
    enum object_kind kind;
    char *type, *name, *table, *sql; /* as in sqlite_schema */
    char *module;                    /* of a virtual table */
    char *content;                   /* of an index of external content: that table or view */
    const struct db_object *owner;   /* of KIND_SHADOW */
    bool has_sequence;               /* it has a row in sqlite_sequence */
    int64_t sequence;

    /* A changeset with virtual tables sets these in its `to`. */
    bool has_changed; /* its rows or its definition differ, whatever --table says */
    enum rowid_use rowid_use;
};

enum { N_PRAGMAS = 2 };
extern const char *const pragma_names[N_PRAGMAS];

struct db_objects {
    struct db_object *at;       /* in the order of sqlite_schema, without the indexes that belong to constraints */
    struct db_object **by_name; /* the same, for a binary search */
    size_t n;
    int pragmas[N_PRAGMAS];
    int encoding; /* SQLITE_UTF8, SQLITE_UTF16LE or SQLITE_UTF16BE */
};

/* Opens a plain file that nobody writes to, or an empty database for NULL. *out is to be closed in any case. */
int version_open(const char *path, sqlite3 **out, struct err *e);

/* Sets *e from the connection's last error, and returns its code. */
int sql_failure(sqlite3 *db, struct err *e);

/* *out begins as zeros, and is to be freed in any case. */
int objects_load(sqlite3 *db, struct db_objects *out, struct err *e);
int objects_read(const char *path, struct db_objects *out, struct err *e);
void objects_free(struct db_objects *all);

/* Makes a list that was put together by hand searchable. `room` has a place for each object. */
void objects_index(struct db_objects *all, struct db_object **room);

/* A table, an index or a view, in any letter case. NULL: there is none. */
const struct db_object *objects_find(const struct db_objects *all, const char *name);

/* The one that has the same name as an object of another version, which can also be a trigger. */
const struct db_object *objects_namesake(const struct db_objects *all, const struct db_object *other);

/* The same, but only if its definition is the same too. */
const struct db_object *objects_twin(const struct db_objects *all, const struct db_object *other);

/* Is the object also in the other version, and so is what it belongs to? */
bool object_stays(const struct db_objects *own, const struct db_objects *other, const struct db_object *o);

bool shadow_has_suffix(const struct db_object *shadow, const char *suffix);

/* Is it the shadow table that has the rows of a full-text table? */
bool object_is_fts_content(const struct db_object *o);

static inline const char *object_keyword(const struct db_object *o)
{
    return o->kind == KIND_INDEX     ? "INDEX"
           : o->kind == KIND_VIEW    ? "VIEW"
           : o->kind == KIND_TRIGGER ? "TRIGGER"
                                     : "TABLE";
}

static inline bool object_is_virtual(const struct db_object *o)
{
    return o->kind == KIND_FTS || o->kind == KIND_EXTERNAL_FTS || o->kind == KIND_VIRTUAL;
}

#endif
