/* tip - finds the last object of a generation's log. Each object's header gives the name of the next. */
#ifndef DUST_TOOLS_ARCHIVE_TIP_H
#define DUST_TOOLS_ARCHIVE_TIP_H

#include "tools/archive/core/archive.h"

struct tip {
    bool exists;
    struct header header;
    bool is_marked; /* the object `latest` names it */
};

/* Moves the tip along the objects that follow it. *has_moved may be NULL. */
int tip_follow(struct archive *a, struct tip *tip, bool *has_moved, struct err *e);

/* The same from `latest`, if that is further. For a tip that may be so old that the objects after it have expired. */
int tip_refresh(struct archive *a, struct tip *tip, struct err *e);

/* The same with a listing, which also finds what comes after a missing object. */
int tip_search(struct archive *a, struct tip *tip, bool *has_moved, struct err *e);

/* Writes `latest`. `snapshot` is as in struct header. */
int tip_mark(struct archive *a, struct tip *tip, uint64_t snapshot, struct err *e);

#endif
