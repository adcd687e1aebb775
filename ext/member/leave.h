/* leave - a member leaves its cluster, and its file becomes an ordinary database (dust_leave). */
#ifndef DUST_EXT_LEAVE_H
#define DUST_EXT_LEAVE_H

#include "ext/member/registry.h"

/* Each step may fail, and is then what the next call begins with. One at a time. Blocking. */
int leave_cluster(struct hosted *h, struct err *e);

#endif
