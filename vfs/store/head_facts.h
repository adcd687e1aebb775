/* head_facts - what the file of a page store says of its database's newest version, for a process that is not attached to it. It
 * takes no lock and allocates nothing. `path` and `dirfd` name the database, as for openat. Any thread. */
#ifndef DUST_VFS_STORE_HEAD_FACTS_H
#define DUST_VFS_STORE_HEAD_FACTS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

#include "vfs/format/vid.h"

struct head_facts {
    struct vid version;
    uint32_t page_size, n_pages;
    bool is_in_file;     /* the database's own file has that version */
    uint64_t changed_ns; /* see last_change.h. If it is 0, is_empty is unknown too */
    bool is_empty;
};

/* False: the database has no page store, because it is asleep or its member has stopped. Its file is complete then. */
bool head_facts_read(int dirfd, const char *path, struct head_facts *out);

/* Has the database only its first page? This opens and closes its file. */
bool head_facts_is_blank(const char *path);

/* Gives the result of stat() the newest version's size and time. An empty database has size 0 (new_header.h). To tell that,
 * it may open and close a small file. */
void head_facts_adjust(int dirfd, const char *path, struct stat *st);

#endif
