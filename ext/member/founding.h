/* founding - lets the program supply the first contents of a new cluster. `dust serve --restore-if-empty` uses it. */
#ifndef DUST_EXT_MEMBER_FOUNDING_H
#define DUST_EXT_MEMBER_FOUNDING_H

#include <stdbool.h>

#include "vfs/format/vid.h"
#include "vfs/util/err.h"

/* Both are called by the thread that opens the database, once it is certain that this member begins a new cluster. */
struct founding_hooks {
    /* The database is missing or empty. The hook may put one in its place. An error makes the open fail. */
    int (*fill)(const char *path, struct err *e);

    /* Does the database continue another cluster's? Then *cluster gets that cluster's id. */
    bool (*predecessor)(const char *path, struct vid *cluster);
};

/* *hooks must stay valid until the process ends. */
void founding_set_hooks(const struct founding_hooks *hooks);

/* Calls the hook `fill` if the database is missing or empty. */
int founding_fill(const char *path, struct err *e);

/* Chooses the new cluster's id. */
void founding_choose_id(const char *path, struct vid *cluster);

#endif
