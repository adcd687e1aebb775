/* database_rights - reads and sets the part of a database file's rights that the members share (identity/shared_rights.h).
 *
 * The owner and his own rights belong to the machine. No function opens a file for reading or writing, so the process keeps its
 * POSIX locks. They block; any thread. */
#ifndef DUST_RAFT_CORE_DATABASE_RIGHTS_H
#define DUST_RAFT_CORE_DATABASE_RIGHTS_H

#include <sys/stat.h>

#include "raft/identity/shared_rights.h"

struct database_file {
    uint64_t id, importer; /* as in the catalog; 0 for the first database */
    const char *path;
    const char *own_path; /* it differs for a stand-in */
    size_t name_len;      /* of the end of `own_path` that is below the root; 0 for the first database */
    bool is_added_here;   /* this member is giving the database its first version */
};

struct open_rights {
    int fd; /* with O_PATH */
    struct stat st;
    uid_t first_owner;           /* of the member's first database */
    bool names_first_owner;      /* the file is another user's, and its list gives that one the owner's rights */
    struct shared_rights rights; /* without that entry, and no wider than the directories below the root allow */
};

/* `first` is the path of the first database. False: there is no such file. Otherwise the caller closes out->fd. */
bool database_rights_open(const char *first, const struct database_file *file, struct open_rights *out);

/* Reads the open file's rights again. */
void database_rights_read(const struct database_file *file, struct open_rights *open);

/* Sets these rights, or narrower ones (vfs/util/file_rights.h). Returns false with errno. */
bool database_rights_set(const struct open_rights *open, const struct shared_rights *rights);

#endif
