/* pagecache - pages of app.db that are read again and again, for all connections of the process that hosts a member.
 *
 * SQLite drops a connection's own cache whenever somebody else commits. What it then reads once more is mostly in app.db, at the price of
 * a system call for each page. Here it is a copy.
 *
 * A page is asked for by its checksum (sums.h), and given only if the copy that was made of it has that checksum. So what is given
 * would have passed if it had been read from app.db; nothing has to be forgotten at a checkpoint, a repair or a transfer; and there is no
 * lock: a place that is being written, by one thread or by two, fails the comparison. Each page has one place, by its number.
 *
 * A connection uses the cache only for a page that it has itself read from app.db within PAGECACHE_TRUST_MS. That keeps out what is
 * read once, as by a scan of a large table; and damage to app.db is found by a connection's first read of the page, or that much
 * later.
 *
 *   not known ──read from app.db, pagecache_note──▶ known to this connection ──read again, pagecache_note──▶ kept
 *       ▲                                                   │
 *       └──time is up; the page changes; another one takes its place
 *
 * Failure cases. No memory: nothing is kept. A fork: the child has no part in it.
 *
 * Time is given, in milliseconds. */
#ifndef DUST_VFS_PAGECACHE_H
#define DUST_VFS_PAGECACHE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#define PAGECACHE_BYTES ((uint32_t)16 << 20) /* at most; resident as far as it is used */
#define PAGECACHE_PLACES 4096u               /* at most */
#define PAGECACHE_TRUST_MS 1024u

struct pagecache { /* begins as zeros; any thread. All pages that it gets are of one size. */
    _Atomic(struct pagecache_places *) places;
};

struct pagecache_user { /* begins as zeros; a connection's, for one thread at a time */
    uint16_t *known;    /* for each place, a mark of the page that was last read for it, and of when; or NULL */
};

struct pagecache_key {
    uint32_t pgno, size_bytes; /* the size is a power of two, 512 to 65536 */
    uint64_t sum;              /* page_sum of what app.db has there; 0: not known, and nothing is kept or given */
    uint64_t now_ms;
};

/* Copy the page to buf. False: it has to be read from app.db, and buf may hold anything. */
bool pagecache_read(struct pagecache *c, const struct pagecache_user *u, const struct pagecache_key *key, void *buf);

/* The page has been read from app.db. */
void pagecache_note(struct pagecache *c, struct pagecache_user *u, const struct pagecache_key *key, const void *page);

/* Both are as at the beginning afterwards. Nobody may use the cache meanwhile. */
void pagecache_deinit(struct pagecache *c);
void pagecache_user_deinit(struct pagecache_user *u);

#endif
