#include "tools/dust/archive/restore/image.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "tools/dust/archive/util/buffer.h"
#include "vfs/format/mark.h"

#define CACHE_BYTES (16u << 20)

int image_init(struct image *image, struct new_file *file, uint32_t page_size, uint32_t n_pages, struct err *e)
{
    *image =
        (struct image){.file = file, .page_size = page_size, .n_pages = n_pages, .n_slots = CACHE_BYTES / page_size};
    image->cached = calloc(image->n_slots, sizeof *image->cached);
    image->pages = malloc(CACHE_BYTES);
    return image->cached != NULL && image->pages != NULL ? DUST_OK : out_of_memory(e);
}

void image_free(struct image *image)
{
    free(image->cached);
    free(image->pages);
}

static uint8_t *page_in(const struct image *image, uint32_t slot)
{
    return image->pages + (size_t)slot * image->page_size;
}

static int evict(struct image *image, uint32_t slot, struct err *e)
{
    uint64_t pgno = image->cached[slot];

    image->cached[slot] = 0;
    return pgno != 0
               ? new_file_write(image->file, page_in(image, slot), image->page_size, (pgno - 1) * image->page_size, e)
               : DUST_OK;
}

static int set_size(const struct image *image, uint64_t bytes, struct err *e)
{
    return ftruncate(image->file->fd, (off_t)bytes) == 0 ? DUST_OK
                                                         : err_sys(e, errno, "cannot write %s", image->file->path);
}

/* Cuts the database to `n_pages`, in the cache and in the file. The pages that are cut off must be zeros if the
 * database grows again. */
static int shrink(struct image *image, uint32_t n_pages, struct err *e)
{
    for (uint32_t slot = 0; slot < image->n_slots; slot++) {
        image->cached[slot] = image->cached[slot] <= n_pages ? image->cached[slot] : 0;
    }
    return set_size(image, (uint64_t)n_pages * image->page_size, e);
}

/* Applies the change to one page, in the cache. */
static int apply_record(struct image *image, const struct entry_record *r, struct err *e)
{
    uint32_t slot = r->pgno % image->n_slots;
    uint8_t *page = page_in(image, slot);

    if (image->cached[slot] != r->pgno) {
        int rv = evict(image, slot, e);

        /* Only a delta needs the page's old contents. */
        if (rv == DUST_OK && r->kind == ENTRY_DELTA) {
            rv = new_file_read(image->file, (uint64_t)(r->pgno - 1) * image->page_size, page, image->page_size, e);
        }
        if (rv != DUST_OK) {
            return rv;
        }
        image->cached[slot] = r->pgno;
    }
    return entry_record_apply(r, image->page_size, page) == DUST_OK
               ? DUST_OK
               : err_set(e, DUST_CORRUPT, "the change to page %u is malformed", r->pgno);
}

/* Resizes the image as one chunk of a transaction says, and applies the chunk's page records. */
int image_apply(struct image *image, const struct entry *chunk, struct err *e)
{
    struct entry_record r;
    int rv = DUST_OK;

    if (chunk->page_size != image->page_size) {
        return err_set(e, DUST_CORRUPT, "a transaction has pages of %u bytes, but its snapshot has pages of %u",
            chunk->page_size, image->page_size);
    }
    if (chunk->n_pages_after < image->n_pages) {
        rv = shrink(image, chunk->n_pages_after, e);
    }
    image->n_pages = chunk->n_pages_after;
    for (bool more = entry_first(chunk, &r); more && rv == DUST_OK; more = entry_next(chunk, &r)) {
        rv = apply_record(image, &r, e);
    }
    return rv;
}

/* Flushes the cached pages, checks that the result is a SQLite database, and sets the file's exact size. */
int image_finish(struct image *image, struct err *e)
{
    uint64_t bytes = (uint64_t)image->n_pages * image->page_size, used;
    uint8_t header[HEADER_SIZE];
    int rv = DUST_OK;

    for (uint32_t slot = 0; slot < image->n_slots && rv == DUST_OK; slot++) {
        rv = evict(image, slot, e);
    }
    if (rv == DUST_OK) {
        rv = new_file_read(image->file, 0, header, sizeof header, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    if (!header_valid(header)) {
        return err_set(e, DUST_CORRUPT, "the result is not a SQLite database");
    }
    /* If SQLite's pages are smaller than dust's, the last of dust's is padded (vfs/file/layout.c). */
    used = (uint64_t)header_n_pages(header) * header_page_size(header);
    return set_size(image, used < bytes && bytes - used < image->page_size ? used : bytes, e);
}

int image_make_plain(struct new_file *file, struct err *e)
{
    uint8_t header[HEADER_SIZE];
    int rv = new_file_read(file, 0, header, sizeof header, e);

    if (rv != DUST_OK || header_change_counter(header) != 0) {
        return rv;
    }
    header_advance(header);
    return new_file_write(file, header, sizeof header, 0, e);
}
