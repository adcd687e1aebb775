/* shared_rights - the rights that the members agree on for one database, and how two records of them merge.
 *
 * A record counts the changes that each member has made. One that has all the changes of another, and more, replaces it. Otherwise
 * neither came later, and they merge into what both allow. So a right is only ever granted by a member that knew of its withdrawal.
 * The formats are described in shared_rights.c.
 *
 * Pure functions; any thread. */
#ifndef DUST_RAFT_IDENTITY_SHARED_RIGHTS_H
#define DUST_RAFT_IDENTITY_SHARED_RIGHTS_H

#include <stddef.h>
#include <stdint.h>

#include "vfs/util/acl.h"

#define RIGHTS_CHANGERS_MAX 16U /* beyond that, the oldest members are left out, and their changes only narrow */
#define RIGHTS_RECORD_MAX (14 + 6 * ACL_ENTRIES_MAX + 16 * RIGHTS_CHANGERS_MAX)
#define RIGHTS_LINE_MAX (41 + RIGHTS_RECORD_MAX)

/* What all but a file's owner may do. */
struct shared_rights {
    uint32_t group; /* ACL_NO_ID: it makes no difference */
    struct acl acl; /* effective, and without rights for the owner. One without entries sets no limit */
};

struct rights_record {
    uint64_t database; /* 0: the first */
    struct shared_rights rights;
    unsigned n_changers;
    struct rights_changer {
        uint64_t member, n_changes;
    } changers[RIGHTS_CHANGERS_MAX]; /* by descending id */
};

/* What a member knows of its own file. The hashes are 0 for none. */
struct local_rights {
    bool is_new;        /* the member has created it, and has yet to give it rights */
    uint64_t inode;     /* at the last look */
    uint64_t seen;      /* the hash of its rights then */
    uint64_t replaced;  /* … and of those that the member has last replaced */
    uint64_t followed;  /* the hash of the record that it has followed */
    uint64_t n_changes; /* … and that record's number of changes */
};

struct rights_line {
    bool has_record; /* without one, only record.database counts */
    struct rights_record record;
    struct local_rights local;
};

/* Call this after filling one in from a file. It drops what makes no difference, so that equal rights have equal hashes. */
void shared_rights_simplify(struct shared_rights *rights);

/* Takes from *rights what `limit` does not allow. */
void shared_rights_narrow(struct shared_rights *rights, const struct shared_rights *limit);

/* May everybody read? */
bool shared_rights_are_public(const struct shared_rights *rights);

/* Neither is ever 0. */
uint64_t shared_rights_hash(const struct shared_rights *rights);
uint64_t rights_record_hash(const struct rights_record *record);

uint64_t rights_record_changes(const struct rights_record *record);
void rights_record_count_change(struct rights_record *record, uint64_t member);
void rights_record_merge(struct rights_record *record, const struct rights_record *other);

/* These return the number of bytes. */
size_t rights_record_write(const struct rights_record *record, uint8_t out[RIGHTS_RECORD_MAX]);
size_t rights_line_write(const struct rights_line *line, uint8_t out[RIGHTS_LINE_MAX]);

/* These read bytes of any origin at *at, and move *at on. False: there is no more, or it is malformed, and neither output has changed. */
bool rights_record_read(const uint8_t *bytes, size_t len, size_t *at, struct rights_record *out);
bool rights_line_read(const uint8_t *bytes, size_t len, size_t *at, struct rights_line *out);

#endif
