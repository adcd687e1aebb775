/* copy - the program's database file: a private copy of the member's, which the program reads without help.
 *
 * The *source* is the version that the view shows. Each block of the file is in one of four states:
 *
 *   missing ──it is filled──▶ equal ──copy_mark──▶ stale ──copy_update──▶ equal
 *   missing ──copy_mark──▶ stale, after it is filled; or lost, if that fails ──copy_update──▶ equal
 *
 * A missing block is the same in every version that a reader can have, so it is read from the source. A stale one has what
 * older readers need, or what a writer has put there. The file is *whole* once no block is missing or lost, and stays so.
 * It is never flushed, and has no name.
 *
 * Failure cases
 *   - The disk has little room: the file is not filled, and holds only the blocks that change.
 *   - A block cannot be read from the source, or written: it stays in its state. Reading a lost one fails.
 *
 * Any thread. Results are 0 or an errno value. */
#ifndef DUST_TOOLS_VIEW_COPY_H
#define DUST_TOOLS_VIEW_COPY_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "tools/dust/run/view/block_set.h"
#include "vfs/file/direct.h"

/* How the header that the program sees differs from the member's. */
struct header_form {
    bool is_wal;
    uint32_t counter_offset; /* the change counter is ahead by this much */
};

struct copy {
    int fd;
    bool has_room; /* to be filled */
    atomic_bool is_whole;

    pthread_mutex_t mutex; /* over the rest, and over any use of the source */
    struct dfile *source;
    uint64_t size; /* of the source */
    struct header_form form;
    struct block_set missing, changed; /* a lost block is in both */
};

/* Creates the file in this directory, with every block missing. It has to be closed in any case. */
int copy_open(struct copy *c, const char *directory, struct dfile *source, uint64_t size, bool is_wal);
void copy_close(struct copy *c);

/* All blocks in which the new source differs must have been marked. */
void copy_set_source(struct copy *c, struct dfile *source, uint64_t size);
void copy_set_form(struct copy *c, struct header_form form);

/* Turns n bytes of the member's file from `offset` on into what the program sees. */
void header_form_apply(struct header_form form, uint8_t *bytes, size_t n, uint64_t offset);

/* Fills the missing blocks in this range, or as many as it can. */
int copy_fill(struct copy *c, uint64_t offset, uint64_t length);

/* Is a block in this range missing or lost? */
bool copy_lacks(struct copy *c, uint64_t offset, uint64_t length);

/* Reads the file as if it were whole. *n becomes less at its end. */
int copy_read(struct copy *c, uint8_t *out, size_t *n, uint64_t offset);

/* This range is about to change in the source. With `has_readers`, its present content is still needed. */
int copy_mark(struct copy *c, uint64_t offset, uint64_t length, bool has_readers);

/* Tells `changed` of all ranges in which `newer`, which has this size, differs from the source. It may not use the copy. */
void copy_compare(struct copy *c, struct dfile *newer, uint64_t size, direct_changed_fn changed, void *ctx);

/* The program's own changes. What they touch becomes stale. */
int copy_write(struct copy *c, const uint8_t *bytes, size_t n, uint64_t offset);
int copy_truncate(struct copy *c, uint64_t size);

bool copy_is_stale(struct copy *c);

/* Does the source have these bytes, up to a page of them? The header's counters and SQLite's version are not compared. */
bool copy_source_has(struct copy *c, const uint8_t *bytes, size_t n, uint64_t offset);

/* Does the file have each page that is in use in the source, by that comparison? `page` is room for one. */
bool copy_has_source_pages(struct copy *c, uint32_t page_size, uint8_t *page);

/* Makes the file equal to the source. Nobody may be reading a stale block. */
int copy_update(struct copy *c);

/* The program's changes have become the source, so no block is stale. */
int copy_accept(struct copy *c);

/* Writes all of it. */
int write_whole(int fd, const uint8_t *bytes, size_t n, uint64_t offset);

#endif
