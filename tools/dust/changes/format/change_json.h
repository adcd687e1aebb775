/* change_json - writes changes as the JSON objects of docs/changes.md.
 *
 * The feed stores one text for two forms, its own and rqlite's. That text has marks, which are control characters and so
 * never part of the JSON. */
#ifndef DUST_TOOLS_CHANGES_FORMAT_CHANGE_JSON_H
#define DUST_TOOLS_CHANGES_FORMAT_CHANGE_JSON_H

#include "tools/dust/archive/util/buffer.h"
#include "tools/dust/changes/rows/change.h"

enum json_mark {
    MARK_ROW = 1,  /* a change of a row begins, with the name of its table as in a JSON string */
    MARK_SCHEMA,   /* likewise, of the schema */
    MARK_OLD_NAME, /* another name that passes a filter follows: for the schema, the one that the table had */
    MARK_NAME_END, /* its object follows */
    MARK_OWN,      /* what follows is only for the feed's own form */
    MARK_RQLITE,   /* only for rqlite's */
    MARK_BOTH,
    MARK_LIMIT
};

/* Begins as zeros but for the first three fields. */
struct json_writer {
    bool has_marks;

    /* Called when `text` has grown to JSON_WRITER_FULL bytes, also in the middle of an object. It has to empty it. */
    int (*flush)(struct json_writer *w, struct err *e);
    void *user;

    struct buffer text;
};

/* How the object of a change of STORAGE_OF_INDEX begins. Only a consumer that names the table gets it. */
#define JSON_INDEX_CHANGE "{\"virtual_table\":"

#define JSON_WRITER_FULL ((size_t)256 << 10)

/* These append to w->text, with no comma before or after. */
int json_write_row(struct json_writer *w, const struct row_change *change, struct err *e);
int json_write_schema(struct json_writer *w, const struct schema_change *change, struct err *e);
int json_write_storage(struct json_writer *w, const struct storage_change *change, struct err *e);

/* With its quotes, and without. These return false if memory runs out. */
bool json_append_string(struct buffer *out, const char *text);
bool json_append_name(struct buffer *out, const char *text);

/* As RFC 3339 in UTC, with its quotes; or null for 0. */
bool json_append_time(struct buffer *out, uint64_t time_us);

#endif
