/* name_calls - the program's calls that remove or change the name of a file. Those about a database go to tools/dust/run/database_file, after a
 * check that the caller's own user could make them. Results are answers (caller.h). Any thread. */
#ifndef DUST_TOOLS_VIEW_NAME_CALLS_H
#define DUST_TOOLS_VIEW_NAME_CALLS_H

#include "tools/dust/run/view/view_table.h"

/* A path as the caller gave it. */
struct given_path {
    int dirfd;
    uint64_t address;
};

int64_t name_call_unlink(struct view_table *list, const struct caller *c, struct given_path path);
int64_t name_call_rmdir(struct view_table *list, const struct caller *c, struct given_path path);
int64_t name_call_truncate(struct view_table *list, const struct caller *c, struct given_path path, int64_t size);
int64_t name_call_link(struct view_table *list, const struct caller *c, struct given_path from, struct given_path to);
int64_t name_call_rename(
    struct view_table *list, const struct caller *c, struct given_path from, struct given_path to, unsigned flags);

#endif
