/* cluster_view - this member's own tables, read into JSON values. It never waits for a leader. */
#ifndef DUST_TOOLS_HTTP_CLUSTER_VIEW_H
#define DUST_TOOLS_HTTP_CLUSTER_VIEW_H

#include <json-c/json.h>

#include "tools/dust/http/core/request.h"

/* dust_status is always read. These add to it. */
enum view_part {
    VIEW_STATUS = 0,
    VIEW_MEMBERS = 1,
    VIEW_METRICS = 2,
    VIEW_HISTOGRAMS = 4,
    VIEW_ARCHIVES = 8,
    VIEW_LOCKS = 16,
    VIEW_HEALTH = 32,
    VIEW_DATABASES = 64,
    VIEW_DATABASE_SUMS = 128,
    VIEW_PROGRAMS = 512,
    VIEW_FEEDS = 1024,
    VIEW_TROUBLED_DATABASES = 256 /* instead of VIEW_DATABASES: only those that are blocked or have failed */
};

/* A part that was not asked for is NULL. A member that is offline lists no members. */
struct view {
    json_object *status, *metrics;     /* objects, with a key for each row */
    json_object *members, *histograms; /* arrays of objects, with a key for each column */
    json_object *archives, *locks;     /* likewise */
    json_object *health, *databases;   /* likewise */
    json_object *programs, *feeds;     /* likewise */
    json_object *reports, *starts;     /* likewise, with VIEW_HEALTH */
    json_object *database_sums;        /* likewise, with at most one row */
};

/* If the tables cannot be read, it replies with 503 and returns false. */
bool view_read(struct http_request *r, unsigned parts, struct view *v);
void view_free(struct view *v);

/* The leader's row of `members`, or NULL. */
json_object *view_leader(const struct view *v);

/* ---- JSON objects ---- */

/* 0 and "" if the key is missing or null. */
int64_t field_int(const json_object *object, const char *key);
const char *field_text(const json_object *object, const char *key);
bool field_is(const json_object *object, const char *key, const char *text);

/* These take over the value, and return it. If memory has run out, and the container is therefore NULL or cannot grow,
 * they drop the value and return NULL. */
json_object *put(json_object *object, const char *key, json_object *value);
json_object *append(json_object *array, json_object *value);

void put_int(json_object *object, const char *key, int64_t value);
void put_bool(json_object *object, const char *key, bool value);
void put_text(json_object *object, const char *key, const char *value);

/* In Go's notation: "0s", "12ms", "1h2m3.5s". */
void put_duration(json_object *object, const char *key, int64_t ms);

#endif
