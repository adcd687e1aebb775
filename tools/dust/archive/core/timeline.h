/* timeline - finds a time in a generation's log, also where a wrong clock has made the times go back. See timeline.c.
 */
#ifndef DUST_TOOLS_ARCHIVE_TIMELINE_H
#define DUST_TOOLS_ARCHIVE_TIMELINE_H

#include "tools/dust/archive/core/catalog.h"

/* For the writer of a log object, before it moves h->to over the record. */
void timeline_note_step(struct header *h, const struct step *step);

struct timeline {
    struct numbers jumps; /* the places in the catalog of the objects in which the times go back, ascending */
    uint64_t end_time_us; /* the newest time in the last object, or 0 if that is damaged */
};

/* The timeline is to be freed in any case. */
int timeline_load(struct archive *a, const struct catalog *c, struct timeline *out, struct err *e);
void timeline_free(struct timeline *t);

/* Sets *first to the place in the catalog of the first object with a transaction after `time_us`. It looks only before
 * the first jump, and otherwise gives that jump's place, or the number of objects. If damaged objects may be the one,
 * it is the first of them. */
int timeline_first_after(struct archive *a, const struct catalog *c, const struct timeline *t, uint64_t time_us,
    size_t *first, struct err *e);

enum crossing_kind { CROSSING_NONE, CROSSING_TRANSACTION, CROSSING_GAP, CROSSING_END };

/* A place where the log passes from a time up to the wanted one to a later time. */
struct crossing {
    enum crossing_kind kind;
    uint64_t index; /* of the last transaction before it */
};

/* For a timeline with jumps, which can pass a time more than once: chooses the likeliest place. */
int timeline_cross(struct archive *a, const struct catalog *c, const struct timeline *t, uint64_t time_us,
    struct crossing *out, struct err *e);

#endif
