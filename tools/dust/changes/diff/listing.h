/* listing - prints how two versions of a database differ, as they are compared. */
#ifndef DUST_TOOLS_CHANGES_DIFF_LISTING_H
#define DUST_TOOLS_CHANGES_DIFF_LISTING_H

#include "tools/dust/common/selection.h"
#include "vfs/util/err.h"

enum listing_form {
    LISTING_SUMMARY, /* the changes of the schema, and counts for each table */
    LISTING_ROWS,    /* the same, and a line for each row instead of the counts */
    LISTING_JSON     /* the members "schema" and "changes" of an event */
};

struct listing_request {
    const char *before, *after; /* as for compare_files */
    const char *temp_dir;
    const struct selection *only_tables; /* NULL: all of them */
    enum listing_form form;
};

/* To stdout. */
int listing_print(const struct listing_request *r, struct err *e);

#endif
