/* owning_member - the member that a file belongs to. The library and the command both ask here. The first rule that applies
 * decides:
 *
 *   1. The file's label names the member. That holds too if both were moved below its root (moved_label.h).
 *   2. The option `member` does.
 *   3. The file has an address of its own, or there are patterns and they do not match it: none.
 *   4. A directory above it has DIRECTORY_MEMBER, which belongs to that directory's owner, to this user or to root.
 *   5. The patterns match a database of a member, which then owns all matches. Of several, `bind` has to name one.
 *   6. None, so `bind` makes the file a new member. That is refused if a pattern begins with '*', unless the patterns have one
 *      file name and there is nothing to join.
 *
 * A member above the directory that the patterns begin with, or above the file if they match anywhere, is passed over if the settings
 * ask for another member. If it has no data there, and they come with a join or with port 0, that is an error.
 *
 * Invariant: without `bind`, a matching file is never left plain beside a member. If several could be meant, that is an error.
 *
 * It reads the file system and changes nothing. Paths are absolute, without symbolic links. Any thread. */
#ifndef DUST_RAFT_IDENTITY_OWNING_MEMBER_H
#define DUST_RAFT_IDENTITY_OWNING_MEMBER_H

#include "raft/identity/matches.h"
#include "vfs/util/err.h"
#include "vfs/util/path.h"

/* Each `first` gets the path of a member's first database, with two NULs at its end; or "" for none. */
#define FIRST_PATH_SIZE (PATH_SIZE + 2)

enum completion { MEMBER_COMPLETE, MEMBER_LEFTOVER, MEMBER_BEING_CREATED };

/* Each pointer may be NULL. */
struct owning_member_settings {
    const char *patterns, *member, *bind;
    bool joins;
    bool has_own_address;
    enum completion (*completion_of)(const char *first);
    bool (*visit_running)(match_fn visit, void *ctx); /* the members in this process, wherever they are */
};

/* The member may not exist yet, and is none if `path` is its first database. DUST_BUSY: another process is creating a member
 * that the file may belong to. DUST_EXISTS: several could be meant, or rule 6 refuses. */
int owning_member_of_file(
    const char *path, const struct owning_member_settings *s, char first[FIRST_PATH_SIZE], struct err *e);

/* The member that exists for all matching files, before any is opened: that of rule 4 for the directory `root`, or of rule 5.
 * Returns the number of members that it has seen, up to 2. */
unsigned owning_member_of_patterns(
    const char *root, const struct owning_member_settings *s, char first[FIRST_PATH_SIZE]);

/* DUST_EXISTS: the member `first` is above the directory `root`, has no data there, and may not be the one that the settings mean. */
int owning_member_check_claim(
    const char *root, const struct owning_member_settings *s, const char *first, struct err *e);

/* If the disk cannot tell, the answer is yes, so that a member is never taken for a plain database. */
bool member_has_data_directory(const char *path);

/* Rule 1. DUST_NOTFOUND: there is no label. */
int owning_member_by_label(const char *path, char first[FIRST_PATH_SIZE], struct err *e);

/* Rule 4. The file need not exist. */
bool owning_member_by_directory(const char *path, char first[FIRST_PATH_SIZE]);

#endif
