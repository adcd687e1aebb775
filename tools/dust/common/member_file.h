/* member_file - a member's file without a SQLite connection, for the functions of ext/sql/run_api.h. Any thread. */
#ifndef DUST_TOOLS_COMMON_MEMBER_FILE_H
#define DUST_TOOLS_COMMON_MEMBER_FILE_H

#include "ext/sql/run_api.h"

/* Set by the first member_file_open that succeeds. */
extern const struct run_api *member_api;

/* `path` is absolute, without symbolic links. The member must have been opened before, which gives better errors. */
int member_file_open(struct member_file *m, const char *path, struct err *e);
void member_file_close(struct member_file *m);

/* Gets one of the library's private tables of functions, by its pointer type, into *out. It begins with a version. False:
 * the library has none, or is of another version than the command. */
bool private_api_get(const char *type, const void **out);

#define OTHER_LIBRARY "libdust.so belongs to another version of dust. Build or install dust again"

#endif
