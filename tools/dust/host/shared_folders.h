/* shared_folders - refuses a member at its start if its patterns lead into a directory that another member of the cluster
 * uses too (raft/databases/folder_claims.h). */
#ifndef DUST_TOOLS_DUST_SHARED_FOLDERS_H
#define DUST_TOOLS_DUST_SHARED_FOLDERS_H

/* `first` is the first database of a running member. Prints the reason, and returns an exit code. */
int shared_folders_check(const char *first, const char *patterns);

#endif
