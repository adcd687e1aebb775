/* envelope - says which database a log entry is about, and what it does there. The format is described in envelope.c.
 *
 * Pure functions; any thread. */
#ifndef DUST_RAFT_STORAGE_ENVELOPE_H
#define DUST_RAFT_STORAGE_ENVELOPE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft/identity/database_name.h"
#include "vfs/util/err.h"

#define ENVELOPE_HEAD_SIZE 16U
#define ENVELOPE_TIME_SIZE 8U

/* The values are part of the format. */
enum envelope_kind {
    ENVELOPE_NONE,      /* never in the log: it stands for an entry of Raft's own */
    ENVELOPE_CHUNK = 2, /* the body is one chunk of a transaction (vfs/format/entry.h) */
    ENVELOPE_CREATE,    /* the body is a name. The index of this entry becomes the database's id */
    ENVELOPE_DROP,      /* for archives only, the body may be the time in microseconds and the name */
    ENVELOPE_WITHDRAW,  /* a drop that counts only if the database has no content yet */
    ENVELOPE_CANCEL,    /* the transaction whose chunks were arriving will not be completed */
    ENVELOPE_RENAME,    /* the body is a `struct renaming`. It always takes effect: the leader has checked it */
};

struct envelope {
    enum envelope_kind kind;
    uint64_t database; /* 0: the first. In ENVELOPE_CREATE: the member that imports a file, or 0 */
    const uint8_t *body;
    size_t len;
};

/* The body of ENVELOPE_RENAME: the time in microseconds, `from`, a zero byte, and `to`. The names are those of the envelope's
 * database. If that is 0, they are directories, and every added database below `from` moves. */
struct renaming {
    uint64_t time_us;
    bool is_directory;
    char from[DATABASE_NAME_MAX + 1], to[DATABASE_NAME_MAX + 1];
};
#define RENAMING_SIZE_MAX (ENVELOPE_TIME_SIZE + 2 * DATABASE_NAME_MAX + 1)

/* Returns the length of the body. */
size_t renaming_write(const struct renaming *r, uint8_t out[RENAMING_SIZE_MAX]);

/* False: the body is malformed, which it never is after envelope_read. */
bool renaming_read(const struct envelope *v, struct renaming *out);

/* The new name of a database, which may be the same buffer. False: it keeps its name, or the new one would be too long. */
bool renaming_apply(const struct renaming *r, const char *name, char out[DATABASE_NAME_MAX + 1]);

/* The bytes that it takes in the log. */
size_t envelope_size(const struct envelope *v);
void envelope_write(const struct envelope *v, uint8_t *out);

/* Takes bytes of any origin, and points into them. A chunk itself is not checked. DUST_CORRUPT, DUST_VERSION; `e` may
 * be NULL. */
int envelope_read(const void *bytes, size_t len, struct envelope *out, struct err *e);

/* Is this entry a chunk of that database? */
bool envelope_is_chunk_of(const void *bytes, size_t len, uint64_t database, struct envelope *out);

#endif
