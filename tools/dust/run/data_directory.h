/* data_directory - what `dust run --data DIR` stands for: a member for the directory, a lock, and --files. The libraries and the
 * view decide at each open what is a database (vfs/paths/data_scope.h). The functions return exit codes. */
#ifndef DUST_TOOLS_RUN_DATA_DIRECTORY_H
#define DUST_TOOLS_RUN_DATA_DIRECTORY_H

#include "tools/dust/cli/command.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/run/files/settings.h"

/* Sets what --data implies, unless a flag overrides it. Call it before the member's options are read. */
int data_directory_apply(struct request *r);

/* Finds the directory's member, or plans one. One further up counts only if it has data in the directory, or if --member
 * or the `patterns` of --db name it. Those may be NULL. It creates nothing. */
int data_directory_choose_member(const struct request *r, const char *patterns, char member[REAL_PATH_SIZE]);

/* Without --lock, this gives the lock the name that the cluster uses already, so that a second copy of the program does not start
 * beside one with other flags. Call it once the member is open. It may wait for a leader. */
int data_directory_choose_lock(const struct request *r, const char *member);

/* Logs which databases and how many files the directory has. */
void data_directory_describe(const struct request *r, const struct sync_settings *files);

/* Refuses a file of --db that an existing member cannot have. `patterns` may be NULL. Returns an exit code. */
int data_directory_check_patterns(const char *patterns, const char *member);

#endif
