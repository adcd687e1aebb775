#include "tools/archive/format/point.h"

int step_read(const uint8_t *body, size_t len, size_t *offset, uint64_t archived_us, struct step *out, struct err *e)
{
    int rv;

    if (!log_record_get(body, len, offset, &out->record)) {
        err_set(e, DUST_CORRUPT, "a record is cut short");
        return DUST_CORRUPT;
    }
    rv = entry_decode(out->record.entry, out->record.len, &out->entry, e);
    if (rv == DUST_OK) {
        out->time_us = out->entry.time_us != 0 ? out->entry.time_us : archived_us;
    }
    return rv;
}

bool point_advance(struct point *p, const struct step *step)
{
    const struct log_record *r = &step->record;
    const struct entry *chunk = &step->entry;

    if (r->index <= p->at.index || r->index > r->transaction_index || r->index == UINT64_MAX ||
        chunk->last != (r->index == r->transaction_index) || chunk->part != p->at.chunk ||
        (chunk->part != 0 && r->transaction_index != p->at.pending) || !vid_equal(&chunk->parent, &p->at.head)) {
        return false;
    }
    if (chunk->part == 0 && step->time_us > p->newest_time_us) {
        p->newest_time_us = step->time_us;
    }
    if (chunk->last) {
        p->at = (struct log_cursor){.index = r->index, .head = chunk->id};
        p->head_index = r->index;
        p->head_time_us = p->newest_time_us;
    } else {
        p->at = (struct log_cursor){r->index, chunk->parent, chunk->part + 1, r->transaction_index};
    }
    return true;
}

bool point_equal(const struct point *a, const struct point *b)
{
    return a->at.index == b->at.index && vid_equal(&a->at.head, &b->at.head) && a->at.chunk == b->at.chunk &&
           a->at.pending == b->at.pending && a->head_index == b->head_index && a->head_time_us == b->head_time_us &&
           a->newest_time_us == b->newest_time_us;
}
