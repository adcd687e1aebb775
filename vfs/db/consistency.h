/* consistency - the levels at which a connection can read, from the weakest to the strongest. */
#ifndef DUST_VFS_DB_CONSISTENCY_H
#define DUST_VFS_DB_CONSISTENCY_H

enum consistency {
    CONSISTENCY_STALE,
    CONSISTENCY_LOCAL,
    CONSISTENCY_FRESH,
    CONSISTENCY_CURRENT,
    CONSISTENCY_LINEARIZABLE
};

static const char *const consistency_names[] = {"stale", "local", "fresh", "current", "linearizable"};

#endif
