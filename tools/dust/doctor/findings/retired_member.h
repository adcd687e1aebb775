/* retired_member - a member whose cluster a recovered one has replaced (raft/membership/retire.h), and the commits that
 * only it had. `first` is its first database. Any thread. */
#ifndef DUST_TOOLS_DOCTOR_RETIRED_MEMBER_H
#define DUST_TOOLS_DOCTOR_RETIRED_MEMBER_H

#include "tools/dust/doctor/findings/finding_list.h"

/* `dust recover --in-place` saves those commits under this name and a number, among the files that are set aside. */
#define OLD_COMMITS_NAME "member-commits"

/* `path` is any of its databases. */
bool is_retired_member(const char *path);

/* Returns false, and adds nothing, unless the member is retired. `path` is what the user has named. */
bool findings_of_retired_member(const char *path, const char *first, struct findings *out);

/* The commits that were saved before this machine joined the recovered cluster. */
void findings_of_old_commits(const char *first, struct findings *out);

#endif
