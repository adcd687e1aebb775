/* target - a place that stores objects by name: a directory, or a prefix in an S3 bucket.
 *
 * An object appears whole or not at all. A handle is for one thread at a time. Besides the codes below, a function
 * returns DUST_AGAIN for a failure that may pass by itself, DUST_INTERRUPTED once the handle is cancelled, DUST_FULL,
 * and DUST_MOVED if a directory target does not exist. */
#ifndef DUST_TOOLS_ARCHIVE_TARGET_H
#define DUST_TOOLS_ARCHIVE_TARGET_H

#include <stdatomic.h>

#include "tools/dust/archive/util/buffer.h"

enum put_mode { PUT_NEW, PUT_REPLACE };

#define SIZE_UNLISTED UINT64_MAX

/* Gets a name without its folder, and the object's size or SIZE_UNLISTED. Returns false to end the listing. */
typedef bool (*listed_fn)(void *ctx, const char *name, uint64_t size);

/* What becomes of a request that ends with DUST_AGAIN. Zeros: it is not repeated. */
struct retries {
    uint32_t for_ms;                /* it is repeated for this long */
    void (*warn)(const char *line); /* unless NULL: is told when the wait is longer than a moment. Any thread */
};

struct target;

struct target_methods {
    int (*create)(struct target *t, struct err *e); /* may be NULL */
    int (*get)(struct target *t, const char *name, size_t limit, struct buffer *out, struct err *e);
    int (*put)(struct target *t, const char *name, const struct buffer *data, enum put_mode mode, struct err *e);
    int (*remove)(struct target *t, const char *name, struct err *e);

    /* The folder "" stands for target_list_folders. */
    int (*list)(struct target *t, const char *folder, const char *after, listed_fn listed, void *ctx, struct err *e);
    void (*close)(struct target *t);
};

/* The first member of each kind's own struct. */
struct target {
    const struct target_methods *methods;
    const atomic_bool *cancelled; /* may be NULL */
    struct retries retries;
    bool may_replace; /* PUT_NEW may replace an object all the same, even after the request has failed */
};

/* Checks the URL and the settings that go with it, without contacting the target. DUST_MISUSE. */
int target_open(
    const char *url, const atomic_bool *cancelled, struct retries retries, struct target **out, struct err *e);
void target_close(struct target *t);

/* Creates the directory if it is missing. */
int target_create(struct target *t, struct err *e);

/* The target has no objects, or no directory. Fails if that may be because its file system is not mounted. */
int target_check_absence(struct target *t, struct err *e);

/* Could a process that started now read this object? This one goes on with credentials that it has read from a file, even
 * if that file has gone or changed. */
int target_check_credentials(struct target *t, const char *name, struct err *e);

/* Replaces the contents of *out with the object's first `limit` bytes. DUST_NOTFOUND. */
int target_get(struct target *t, const char *name, size_t limit, struct buffer *out, struct err *e);

/* The same for an object that has seemed damaged. A proxy can make a reply that was cut look complete, so this one counts
 * as a failure that may pass if it is shorter than a listing says. The name has a folder. */
int target_get_whole(struct target *t, const char *name, size_t limit, struct buffer *out, struct err *e);

/* DUST_EXISTS: the mode is PUT_NEW, and the name is taken. */
int target_put(struct target *t, const char *name, const struct buffer *data, enum put_mode mode, struct err *e);

/* A missing object is no error. */
int target_remove(struct target *t, const char *name, struct err *e);

/* Lists the objects of a folder in ascending order, beginning after the name `after`, which may be "". */
int target_list(struct target *t, const char *folder, const char *after, listed_fn listed, void *ctx, struct err *e);

/* Lists the folders at the top, in any order and perhaps more than once. It may also give empty ones, and other names. */
int target_list_folders(struct target *t, listed_fn listed, void *ctx, struct err *e);

/* ---- for the kinds of target ---- */

int target_open_directory(const char *url, struct target **out, struct err *e);
int directory_check_absence(struct target *t, struct err *e);
int target_open_s3(const char *url, struct target **out, struct err *e);
int s3_check_credentials(struct target *t, const char *name, struct err *e);

static inline bool target_is_directory(const struct target *t)
{
    return t->methods->create != NULL;
}

static inline bool target_is_cancelled(const struct target *t)
{
    return t->cancelled != NULL && atomic_load(t->cancelled);
}

#endif
