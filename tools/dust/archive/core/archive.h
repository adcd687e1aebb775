/* archive - a target, a key, and one generation in it: reads, writes and lists checked objects. For one thread at a
 * time. The result codes are those of target.h and object.h. */
#ifndef DUST_TOOLS_ARCHIVE_ARCHIVE_H
#define DUST_TOOLS_ARCHIVE_ARCHIVE_H

#include "tools/dust/archive/format/names.h"
#include "tools/dust/archive/target/target.h"

/* One cluster's part of an archive. */
struct generation {
    unsigned number;
    struct vid cluster; /* none: objects of any cluster are accepted */
    unsigned key;

    uint64_t created_us;

    /* The generation that was the current one then, or 0; where and when its log ended; and one more than the time at
     * which its retention was written. Version 0.2.0 named the last one with transactions, and left 0 in the last. */
    unsigned earlier;
    uint64_t earlier_end, earlier_end_us, earlier_recorded;
};

struct archive {
    const char *url;         /* borrowed */
    const struct keys *keys; /* borrowed */
    struct generation generation;
    struct target *target;
    struct codec codec;
    struct buffer stored, unused;
    unsigned workers_max; /* for a fetcher; 0: no limit of its own */
};

/* It does not contact the target. After a failure there is nothing to close. */
int archive_open(struct archive *a, const char *url, const struct keys *keys, const atomic_bool *cancelled,
    struct retries retries, struct err *e);
void archive_close(struct archive *a);

/* `body` may be NULL. */
int archive_get(struct archive *a, struct name name, struct header *h, struct buffer *body, struct err *e);

/* Fetches and checks only the header. */
int archive_get_header(struct archive *a, struct name name, struct header *h, struct err *e);

/* The same, and compares the size that a listing has shown. */
int archive_get_listed_header(struct archive *a, struct name name, uint64_t size, struct header *h, struct err *e);

/* These fill in h->cluster. `body` may be NULL. */
int archive_encode(struct archive *a, struct name name, struct header *h, const struct buffer *body, struct buffer *out,
    struct err *e);
int archive_put(struct archive *a, struct name name, struct header *h, const struct buffer *body, enum put_mode mode,
    struct err *e);

int archive_remove(struct archive *a, struct name name, struct err *e);

/* Is the result a fault of the object, and not of the way to it? */
static inline bool is_damage(int rv)
{
    return rv == DUST_CORRUPT || rv == DUST_NOTFOUND || rv == DUST_REFUSED || rv == DUST_VERSION;
}

/* ---- listings, in ascending order; each appends to a list that the caller frees ---- */

struct listed_snapshot {
    struct snapshot_id id;
    uint64_t pieces; /* only from archive_list_pieces: how many there are, */
    uint64_t end;    /* and the number after the last one */
};

struct snapshot_list {
    struct listed_snapshot *at;
    size_t n;
};

void snapshot_list_free(struct snapshot_list *list);
const struct listed_snapshot *snapshot_list_find(const struct snapshot_list *list, const struct snapshot_id *id);

/* The generations that have their object in clusters/. generations_list finds the others too. */
int archive_list_generations(struct archive *a, struct numbers *out, struct err *e);

/* Adds the folders that are named like a generation, each in its place and once. They may hold nothing of an archive. */
int archive_list_folders(struct archive *a, struct numbers *out, struct err *e);

/* Gives a name shortly before the log object that holds the index, or that one's, or 0. A listing that begins there does
 * not pass over what has expired, which takes minutes in a bucket that keeps a marker for each deleted object. */
int archive_find_log_start(struct archive *a, uint64_t index, uint64_t *first, struct err *e);

/* The log objects whose names are from `first` to `last`, but at most `limit`. */
int archive_list_log(
    struct archive *a, uint64_t first, uint64_t last, size_t limit, struct numbers *out, struct err *e);

/* The complete snapshots. */
int archive_list_snapshots(struct archive *a, struct snapshot_list *out, struct err *e);

/* The snapshots from the index `first` on that have any pieces. */
int archive_list_pieces(struct archive *a, uint64_t first, struct snapshot_list *out, struct err *e);

#endif
