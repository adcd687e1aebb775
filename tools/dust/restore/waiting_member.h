/* waiting_member - keeps a restore out of the directory of a member that does not run the program, which would set the result aside. */
#ifndef DUST_TOOLS_BACKUP_WAITING_MEMBER_H
#define DUST_TOOLS_BACKUP_WAITING_MEMBER_H

#include "tools/dust/cli/command.h"

/* Returns EXIT_OK if a new file at `to` would stay. Otherwise it names the holder, and returns EXIT_BUSY. */
int waiting_member_check_destination(const struct request *r, const char *to);

#endif
