/* flush_request - makes a program's flush wait until `dust run --files` has stored the file (tools/dust/run/files/requests.h).
 *
 * The holder of a lock listens on the first free one of a few numbered sockets in the member's data directory. A socket's name
 * stays after its holder has ended, and a waiting member creates the first name too. A request has one connection, and is sent to
 * each holder. There is no timeout, because storage engines treat a failed flush as fatal.
 *
 * Invariant: dust's own flushes are never sent, because the holder may be waiting for them.
 *
 * Failure cases
 *   - No holder listens: the result is FLUSH_NOT_REPLICATED. The caller knows whether one has to.
 *   - The holder ends before it answers: EIO.
 *   - The sender has no descriptor or memory left: the result is FLUSH_NOT_SENT.
 *
 * It takes no lock and allocates nothing, so it may run in a signal handler. Any thread. */
#ifndef DUST_TOOLS_DATABASE_FILE_FLUSH_REQUEST_H
#define DUST_TOOLS_DATABASE_FILE_FLUSH_REQUEST_H

#include <limits.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/types.h>

#include "vfs/paths/sync_names.h"

#define FLUSH_SOCKETS_MAX 64U
#define FLUSH_NOT_REPLICATED (-1) /* as an answer: the holder has nothing to do with the file */
#define FLUSH_NOT_SENT (-2)       /* as an answer: no holder could be asked */

/* A smaller file is read whole after each write, so the holder need not know how it is opened. */
#define LARGE_FILE_BYTES (1 << 20)

enum flush_kind {
    FLUSH_FILE,   /* the file may have changed through a mapping, of which the kernel reports nothing */
    FLUSH_WRITES, /* only calls such as write() have changed it */
    FLUSH_ALL,    /* sync() or syncfs() */

    /* These come before an open of a large file for writing, and get no answer. The last also comes before a call that lets an
     * appender change the middle of its file, such as ftruncate(). */
    FLUSH_OPEN_APPEND,
    FLUSH_OPEN_WRITE_ONLY,
    FLUSH_OPEN_READ_WRITE,
};

/* It is sent up to the end of its path. The answer is an int32_t: 0, an errno value or FLUSH_NOT_REPLICATED. */
struct flush_request {
    uint32_t kind, mode;
    uint64_t device, inode, size, n_links;
    char path[PATH_MAX]; /* as /proc shows it; empty if it is unknown */
};

/* Has `dust run --files` ever run on the member whose first database is `first`? */
bool flush_request_is_expected(const char *first);

/* Is it a member's database, its journal, or in its data directory? */
bool flush_request_is_dusts(const char *path);

/* Sets all but the path. */
void flush_request_init(struct flush_request *r, enum flush_kind kind, const struct stat *st);

/* The kind for an open with these flags, which allow writing. */
enum flush_kind flush_kind_of_open(int flags);

/* Does fallocate() with this mode change bytes that the file has? */
bool flush_fallocate_overwrites(int mode);

/* The kind for fsync() of a descriptor with these flags, in `process`, which is 0 for this one. */
enum flush_kind flush_kind_of_descriptor(pid_t process, int flags, const struct stat *st);

/* The sender of a flush request. It stops waiting for the answer if `is_wanted`, which may be NULL, returns false. */
struct flush_sender {
    const char *first; /* the path of the member's first database */
    bool (*is_wanted)(const void *ctx);
    const void *ctx;
};

/* Returns an answer. It changes errno. */
int flush_request_send(const struct flush_sender *sender, const struct flush_request *r);

/* Turns the answer for the file at `path` into the result of the program's flush: 0 or an errno value. `covered` lists the
 * replicated directories if the program has the lock, and is NULL otherwise. */
int flush_request_result(int answer, const char *covered, const char *path);

/* Calls `send` for each file in this range of a list of mappings (mappings.h), until one returns an errno value, which is the result. */
int flush_request_for_mappings(
    int list, uint64_t address, uint64_t length, int (*send)(const struct flush_request *r, void *ctx), void *ctx);

#endif
