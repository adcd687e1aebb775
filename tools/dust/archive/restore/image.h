/* image - the database file that a restore builds: a snapshot's pages, and then the changes of each transaction. */
#ifndef DUST_TOOLS_ARCHIVE_IMAGE_H
#define DUST_TOOLS_ARCHIVE_IMAGE_H

#include "tools/dust/archive/util/new_file.h"
#include "vfs/format/entry.h"

/* The pages that were changed last wait in a cache, where page p can only be in slot p % n_slots. */
struct image {
    struct new_file *file;
    uint32_t page_size, n_pages;
    uint32_t n_slots;
    uint32_t *cached; /* the page in each slot; 0: none */
    uint8_t *pages;
};

/* The file holds a snapshot of this size. The image is to be freed in any case. */
int image_init(struct image *image, struct new_file *file, uint32_t page_size, uint32_t n_pages, struct err *e);
void image_free(struct image *image);

/* Applies one chunk of a transaction. */
int image_apply(struct image *image, const struct entry *chunk, struct err *e);

/* Writes what is cached, and gives the file its final size. */
int image_finish(struct image *image, struct err *e);

/* After the last image_finish of a file. If nothing was ever written to the database, its header is a placeholder
 * (vfs/format/new_header.h), which only a member's file can have. This makes it an ordinary one. */
int image_make_plain(struct new_file *file, struct err *e);

#endif
