#include "tools/dust/archive/core/pieces.h"

#include "tools/dust/archive/core/fetcher.h"

#define PIECE_WORKERS 4

struct source_of_pieces {
    unsigned generation;
    const struct copy *copy;
};

/* Fills in the databases of a snapshot: from the body of a manifest, or from the header if there is only one. */
static int read_copies(const struct snapshot_id *id, const struct buffer *body, struct manifest *m, struct err *e)
{
    const struct header *h = &m->header;
    const struct copy only = {0, "", h->to.at.head, id->index, h->page_size, h->n_pages, *id, 0};

    if ((h->kind != OBJECT_SNAPSHOT && h->kind != OBJECT_MANIFEST) || h->to.at.index != id->index) {
        return err_set(e, DUST_CORRUPT, "it does not describe this snapshot");
    }
    if (h->kind == OBJECT_MANIFEST) {
        return manifest_decode(body, m, e);
    }
    return manifest_add(m, &only) ? DUST_OK : out_of_memory(e);
}

int snapshot_get(struct archive *a, const struct snapshot_id *id, struct manifest *out, struct err *e)
{
    struct name name = name_of_snapshot(a->generation.number, id);
    struct buffer body = {.data = NULL};
    struct err why;
    int rv;

    manifest_free(out);
    rv = archive_get(a, name, &out->header, &body, e);
    if (rv == DUST_OK && (rv = read_copies(id, &body, out, &why)) != DUST_OK) {
        rv = rv == DUST_CORRUPT ? err_set(e, rv, "%s is corrupt: %s", name.text, why.text) : out_of_memory(e);
    }
    buffer_free(&body);
    return rv;
}

static struct name name_of(const void *ctx, uint64_t piece)
{
    const struct source_of_pieces *source = ctx;

    return name_of_piece(source->generation, &source->copy->home, source->copy->first_piece + piece);
}

/* Checks that a fetched piece is sound, belongs to this version of the database, and has the size for its offset. */
static int check_piece(const struct fetched *piece, const struct copy *copy, uint64_t offset, struct err *e)
{
    const struct header *h = &piece->header;
    uint64_t left = (uint64_t)copy->n_pages * copy->page_size - offset;

    if (piece->error.code != DUST_OK) {
        *e = piece->error;
        return e->code;
    }
    if (h->kind != OBJECT_PAGES || h->to.at.index != copy->index || !vid_equal(&h->to.at.head, &copy->head) ||
        piece->body.len != (left < OBJECT_BODY_MAX ? left : OBJECT_BODY_MAX)) {
        return err_set(e, DUST_CORRUPT, "%s does not belong to its snapshot", piece->name.text);
    }
    return DUST_OK;
}

static int hand_over(
    const struct fetched *piece, const struct copy *copy, uint64_t offset, piece_fn take, void *ctx, struct err *e)
{
    int rv = check_piece(piece, copy, offset, e);

    return rv == DUST_OK || is_damage(rv) ? take(ctx, offset, rv == DUST_OK ? &piece->body : NULL, e) : rv;
}

/* Reads a database of one piece without a fetcher. Thousands of small databases are not worth a thread and a connection
 * each. */
static int read_only_piece(
    struct archive *a, const struct source_of_pieces *source, piece_fn take, void *ctx, struct err *e)
{
    struct fetched piece = {.name = name_of(source, 0)};
    int rv;

    piece.error.code = archive_get(a, piece.name, &piece.header, &piece.body, &piece.error);
    rv = hand_over(&piece, source->copy, 0, take, ctx, e);
    buffer_free(&piece.body);
    return rv;
}

/* Downloads the pieces of one database's copy, and passes their pages to `take` in order. */
int pieces_read(struct archive *a, const struct copy *copy, piece_fn take, void *ctx, struct err *e)
{
    const struct source_of_pieces source = {a->generation.number, copy};
    const struct fetched *piece;
    struct fetcher *fetcher;
    int rv;

    /* A single piece is not worth a thread. */
    if (copy_pieces(copy) == 1) {
        return read_only_piece(a, &source, take, ctx, e);
    }
    rv = fetcher_start(a, copy_pieces(copy), name_of, &source, PIECE_WORKERS, &fetcher, e);
    if (rv != DUST_OK) {
        return rv;
    }
    for (uint64_t offset = 0; rv == DUST_OK && (piece = fetcher_next(fetcher)) != NULL; offset += OBJECT_BODY_MAX) {
        rv = hand_over(piece, copy, offset, take, ctx, e);
    }
    fetcher_stop(fetcher);
    return rv;
}
