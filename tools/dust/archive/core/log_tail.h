/* log_tail - finds the last object of a generation's log. Each object's header gives the name of the next. */
#ifndef DUST_TOOLS_ARCHIVE_LOG_TAIL_H
#define DUST_TOOLS_ARCHIVE_LOG_TAIL_H

#include "tools/dust/archive/core/archive.h"

struct log_tail {
    bool exists;
    struct header header;
    bool is_marked; /* the object `latest` names it */
};

/* Moves the tail along the objects that follow it. */
int log_tail_follow(struct archive *a, struct log_tail *tail, struct err *e);

/* The same from `latest`, if that is further. For a tail that may be so old that the objects after it have expired. */
int log_tail_refresh(struct archive *a, struct log_tail *tail, struct err *e);

/* The same with a listing, which also finds what comes after a missing object. *has_moved may be NULL. */
int log_tail_search(struct archive *a, struct log_tail *tail, bool *has_moved, struct err *e);

/* Writes `latest`. `snapshot` is as in struct header. */
int log_tail_mark(struct archive *a, struct log_tail *tail, uint64_t snapshot, struct err *e);

#endif
