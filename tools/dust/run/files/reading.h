/* reading - decides how much of a changed regular file a cut has to read. It makes no system call.
 *
 * Invariant: a file is left unread only if no event since its last reading can stand for a change of its content. */
#ifndef DUST_TOOLS_FILE_REPLICATION_READING_H
#define DUST_TOOLS_FILE_REPLICATION_READING_H

#include <stdbool.h>
#include <stdint.h>

enum reading {
    READ_NOTHING,     /* the manifest has its content */
    READ_NOTHING_YET, /* the same, which is to be verified between cuts */
    READ_END,         /* it was only appended to, which is to be verified too */
    READ_WHOLE,
};

struct reading_facts {
    uint32_t mask; /* of its events (watcher.h) */
    int64_t size;
    bool has_one_name;

    /* The manifest's record of this inode, if that has its content. */
    bool is_known, is_known_by_this_name;
    int64_t known_size;
    bool has_same_time, has_same_fingerprint; /* the latter only counts if it is not provisional (manifest.h) */

    bool may_have_missed; /* a write to some file (capture.h) */
    bool is_only_appended_to, was_opened_write_only;
};

enum reading reading_choose(const struct reading_facts *facts);

#endif
