#include "tools/archive/core/pieces.h"

#include "tools/archive/core/fetcher.h"

#define PIECE_WORKERS 4

struct source_of_pieces {
    unsigned generation;
    struct snapshot_id id;
};

int snapshot_get(struct archive *a, const struct snapshot_id *id, struct header *snapshot, struct err *e)
{
    struct name name = name_of_snapshot(a->generation.number, id);
    int rv = archive_get(a, name, snapshot, NULL, e);

    if (rv == DUST_OK && (snapshot->kind != OBJECT_SNAPSHOT || snapshot->to.at.index != id->index)) {
        return err_set(e, DUST_CORRUPT, "%s is corrupt: it does not describe this snapshot", name.text);
    }
    return rv;
}

static struct name name_of(const void *ctx, uint64_t piece)
{
    const struct source_of_pieces *source = ctx;

    return name_of_piece(source->generation, &source->id, piece);
}

static int check_piece(const struct fetched *piece, const struct header *snapshot, uint64_t offset, struct err *e)
{
    uint64_t left = (uint64_t)snapshot->n_pages * snapshot->page_size - offset;

    if (piece->error.code != DUST_OK) {
        *e = piece->error;
        return e->code;
    }
    if (piece->header.kind != OBJECT_PAGES || !point_equal(&piece->header.to, &snapshot->to) ||
        piece->body.len != (left < OBJECT_BODY_MAX ? left : OBJECT_BODY_MAX)) {
        return err_set(e, DUST_CORRUPT, "%s does not belong to its snapshot", piece->name.text);
    }
    return DUST_OK;
}

int pieces_read(struct archive *a, const struct snapshot_id *id, const struct header *snapshot, piece_fn take,
    void *ctx, struct err *e)
{
    const struct source_of_pieces source = {a->generation.number, *id};
    const struct fetched *piece;
    struct fetcher *fetcher;
    int rv = fetcher_start(a, snapshot_pieces(snapshot), name_of, &source, PIECE_WORKERS, &fetcher, e);

    if (rv != DUST_OK) {
        return rv;
    }
    for (uint64_t offset = 0; rv == DUST_OK && (piece = fetcher_next(fetcher)) != NULL; offset += OBJECT_BODY_MAX) {
        rv = check_piece(piece, snapshot, offset, e);
        if (rv == DUST_OK || is_damage(rv)) {
            rv = take(ctx, offset, rv == DUST_OK ? &piece->body : NULL, e);
        }
    }
    fetcher_stop(fetcher);
    return rv;
}
