/* member_id - the argument that names a member: its id, its address or its host. The functions return exit codes. */
#ifndef DUST_TOOLS_DUST_MEMBER_ID_H
#define DUST_TOOLS_DUST_MEMBER_ID_H

#include <sqlite3.h>
#include <stdint.h>

int member_id_check(const char *text);

/* For a text that has passed the check. If no member's address has the host as it is written, names are looked up. */
int member_id_find(sqlite3 *db, const char *text, uint64_t *id);

#endif
