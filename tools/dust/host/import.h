/* import - adds the SQLite files that are already there to a running member. The library does the work when a file is
 * opened. A file that cannot be added stays as it is, and is reported once.
 *
 * One thread at a time. */
#ifndef DUST_TOOLS_DUST_IMPORT_H
#define DUST_TOOLS_DUST_IMPORT_H

#include <stdbool.h>

#include "raft/identity/matches.h"

struct import {
    const char *first; /* the real path of the member's first database */
    void (*log)(const char *line);
    bool (*is_stopped)(void); /* may be NULL */
    unsigned n_refused;
    bool is_postponed; /* the cluster has not answered, so the remaining files were left for another try */
};

/* Every file below the directory. Members of other clusters are reported, and count as refused. */
void import_directory(struct import *im, const char *dir);

void import_matches(struct import *im, const char *patterns, enum reach reach);

/* In a cluster of one, takes the files that were put in the place of its added databases. */
void import_replacements(struct import *im);

#endif
