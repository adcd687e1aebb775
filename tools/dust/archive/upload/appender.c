/* A log object is written only if its name is free. But some S3 servers ignore or refuse that condition, and any server
 * may carry out a request long after dust has given up on it. So an object can be replaced by another one of the same
 * name, which begins at the same point and ends at another. Readers skip the records that they have seen, so a longer
 * object does no harm. A shorter one must have a successor.
 *
 *   following ──it writes an object of one record──▶ leading ──a failure, or another writer is seen──▶ following
 *      └──objects lie further on, and none follows its tail: it writes a bridge to them, and goes on following
 *
 * Invariants
 *   - The first object after a takeover or a restart is as short as possible. So a late request of the writer before
 *     can only make it longer, even if that writer is dead.
 *   - A request with an unknown outcome is repeated with the same bytes. If a longer object has taken its name, a
 *     bridge leads from the end of the shorter one to the end of the longer one.
 *   - A writer that finds its own objects in another's way goes on to where one of the other's begins.
 *
 * Failure cases
 *   - Two writers are both told that their objects were new: each reads `latest` before it writes it, and so one of
 *     them sees the other within ten seconds.
 *   - Two members begin the log at once, at different indexes: the one with the later start reads it back when there
 *     is a snapshot, and writes it again if it was replaced.
 *   - A directory has none of these faults, and gets none of the extra requests.
 *
 * It also records where the commit times go back, as timeline.c describes. */
#include "tools/dust/archive/upload/appender.h"

#include <inttypes.h>

#include "tools/dust/archive/core/timeline.h"
#include "vfs/util/wall_clock.h"

void appender_free(struct appender *p)
{
    buffer_free(&p->stored);
}

void appender_step_back(struct appender *p)
{
    p->leads = p->has_marked = false;
}

static uint64_t end_of(const struct appender *p)
{
    return p->tail->header.to.at.index;
}

/* ---- one object ---- */

/* Sends the encoded object, and makes it the tail if its name was free. */
static int send_object(struct appender *p, struct err *e)
{
    int rv = target_put(p->archive->target, p->name.text, &p->stored, PUT_NEW, e);

    /* After DUST_AGAIN the target may still store the object. That doubt lasts until the name is known to be taken. */
    p->is_unsettled = rv == DUST_AGAIN || (p->is_unsettled && rv != DUST_OK && rv != DUST_EXISTS);
    if (rv == DUST_OK) {
        *p->tail = (struct log_tail){.exists = true, .header = p->header};
    }
    return rv;
}

/* Encodes and sends the object that follows the tail. It keeps the bytes, so that the request can be repeated
 * exactly. */
static int put_object(struct appender *p, struct header *h, const struct buffer *body, struct err *e)
{
    int rv;

    p->name = name_of_log(p->archive->generation.number, p->tail->exists ? end_of(p) + 1 : 0);
    h->tally = p->tail->exists ? tally_after(&p->tail->header) : 0;
    rv = archive_encode(p->archive, p->name, h, body, &p->stored, e);
    h->size = (uint32_t)p->stored.len;
    p->header = *h;
    return rv == DUST_OK ? send_object(p, e) : rv;
}

int appender_put(struct appender *p, struct header *h, struct err *e)
{
    int rv;

    h->last_jump = p->tail->exists ? p->tail->header.last_jump : 0;
    rv = put_object(p, h, NULL, e);
    if (rv == DUST_OK && h->kind == OBJECT_START) {
        p->must_confirm_start = p->archive->target->may_replace;
        p->start = *h;
    }
    return rv;
}

/* Reads back the start of the log that this writer has written, and puts it back if an earlier start has replaced
 * it. */
int appender_confirm_start(struct appender *p, struct err *e)
{
    struct name name = name_of_log(p->archive->generation.number, 0);
    struct header found;
    int rv;

    if (!p->must_confirm_start || !vid_equal(&p->start.cluster, &p->archive->generation.cluster)) {
        return DUST_OK;
    }
    rv = archive_get_header(p->archive, name, &found, e);
    if (rv == DUST_OK && found.to.at.index < p->start.to.at.index) {
        rv = archive_put(p->archive, name, &p->start, NULL, PUT_REPLACE, e);
    }

    /* A start that is missing or damaged is left alone. Any other failure is tried again. */
    rv = is_damage(rv) ? DUST_OK : rv;
    p->must_confirm_start = rv != DUST_OK;
    return rv;
}

static bool follows_tail(const struct appender *p)
{
    return p->tail->exists ? p->header.kind != OBJECT_START && p->header.from.at.index == end_of(p) &&
                                 vid_equal(&p->header.from.at.head, &p->tail->header.to.at.head)
                           : p->header.kind == OBJECT_START;
}

/* Resolves an upload whose outcome is unknown: repeats it, or finds out which object has taken its name. */
int appender_settle(struct appender *p, struct err *e)
{
    struct header found;
    int rv;

    /* A request that was made for another cluster's generation is forgotten. */
    p->bridge_to = 0;
    p->is_unsettled = p->is_unsettled && vid_equal(&p->header.cluster, &p->archive->generation.cluster);
    if (!p->is_unsettled) {
        return DUST_OK;
    }
    rv = follows_tail(p) ? send_object(p, e) : DUST_EXISTS;
    if (rv != DUST_EXISTS) {
        return rv;
    }

    /* The name is taken, or the log has gone on. See which object has it. */
    rv = archive_get_header(p->archive, p->name, &found, e);
    p->is_unsettled = rv != DUST_OK && !is_damage(rv);

    /* The late request may still replace this longer object. Go back to the end of the shorter one, and bridge the
     * difference. */
    if (rv == DUST_OK && found.kind == OBJECT_LOG && found.to.at.index > p->header.to.at.index) {
        *p->tail = (struct log_tail){.exists = true, .header = p->header};
        p->bridge_to = found.to.at.index;
        return DUST_OK;
    }
    return p->is_unsettled ? rv : log_tail_follow(p->archive, p->tail, e);
}

/* ---- records ---- */

/* Looks for another writer's object after the tail. One further on calls for a bridge, and one right after the tail
 * gives DUST_EXISTS. */
static int look_ahead(struct appender *p, struct err *e)
{
    struct numbers later = {.at = NULL};
    int rv = archive_list_log(p->archive, end_of(p) + 1, UINT64_MAX, 1, &later, e);

    if (rv == DUST_OK && later.n != 0) {
        p->bridge_to = later.at[0] - 1;
        rv = appender_must_bridge(p) ? DUST_OK : err_set(e, DUST_EXISTS, "the log has gone on");
    }
    numbers_free(&later);
    return rv;
}

/* Moves h->to over the records up to the index `last`, or over the first one, and sets *len to their size. */
static int take_records(
    struct header *h, const struct buffer *records, uint64_t last, bool only_first, size_t *len, struct err *e)
{
    for (size_t offset = 0; offset < records->len && !(only_first && offset != 0); *len = offset) {
        struct step step;
        int rv = step_read(records->data, records->len, &offset, h->written_us, &step, e);

        if (rv != DUST_OK || step.record.index > last) {
            return rv;
        }
        timeline_note_step(h, &step);
        if (!point_advance(&h->to, &step)) {
            return err_set(e, DUST_CORRUPT, "entry %" PRIu64 " of the member's log does not follow", step.record.index);
        }
    }
    return DUST_OK;
}

/* Uploads the next log object, with as many of the records as are safe to put into it. */
int appender_put_records(
    struct appender *p, struct header h, const struct buffer *records, bool *is_whole, struct err *e)
{
    bool may_race = !p->leads && p->archive->target->may_replace, is_bridge;
    struct buffer body = {.data = records->data};
    int rv = may_race && !appender_must_bridge(p) ? look_ahead(p, e) : DUST_OK;

    is_bridge = appender_must_bridge(p);
    h.kind = OBJECT_LOG;
    h.written_us = wall_clock_us();
    h.from = h.to = p->tail->header.to;
    h.chain_start = p->tail->header.chain_start;
    h.last_jump = p->tail->header.last_jump;

    /* A bridge ends where the other writer's objects go on. A writer that does not lead yet takes a single record, so
     * that a late request of its predecessor can only make the object longer. */
    if (rv == DUST_OK) {
        rv = take_records(&h, records, is_bridge ? p->bridge_to : UINT64_MAX, may_race && !is_bridge, &body.len, e);
    }
    if (rv == DUST_OK && body.len == 0) { /* no record lies before the other writer's object */
        p->bridge_to = 0;
        rv = log_tail_search(p->archive, p->tail, NULL, e);
        return rv == DUST_OK ? err_set(e, DUST_EXISTS, "the log has gone on") : rv;
    }
    if (rv == DUST_OK) {
        rv = put_object(p, &h, &body, e);
    }
    p->leads = rv == DUST_OK && !is_bridge;
    *is_whole = body.len == records->len;
    return rv;
}

/* ---- latest ---- */

/* Records the tail in `latest`, unless that shows that another archiver is writing too. */
int appender_mark(struct appender *p, uint64_t snapshot, struct err *e)
{
    struct header found;
    int rv;

    /* A server that ignores conditional writes lets two writers both succeed. Here one of them notices the other. */
    if (p->has_marked && p->archive->target->may_replace) {
        rv = archive_get(p->archive, name_in_generation(p->archive->generation.number, "latest"), &found, NULL, e);
        if (rv != DUST_OK && !is_damage(rv)) {
            return rv;
        }
        if (rv == DUST_OK && (found.member != p->marked.member || found.written_us != p->marked.written_us)) {
            return err_set(e, DUST_EXISTS, "another archiver is uploading too");
        }
    }
    rv = log_tail_mark(p->archive, p->tail, snapshot, e);
    p->has_marked = rv == DUST_OK;
    p->marked = p->tail->header;
    return rv;
}
