/* names - what the objects of an archive are called. Numbers have a fixed width, so that listings are in their order.
 *
 *     clusters/GENERATION
 *     GENERATION/latest
 *     GENERATION/oldest
 *     GENERATION/retention
 *     GENERATION/log/INDEX                     the index after `from`; 0 for the start
 *     GENERATION/snapshots/INDEX-TIME-MEMBER
 *     GENERATION/pages/INDEX-TIME-MEMBER-PIECE */
#ifndef DUST_TOOLS_ARCHIVE_NAMES_H
#define DUST_TOOLS_ARCHIVE_NAMES_H

#include "tools/dust/archive/format/object.h"

#define GENERATION_MAX 9999u

struct name {
    char text[OBJECT_NAME_SIZE];
};

struct snapshot_id {
    uint64_t index, time_us, member; /* when and by whom it was taken */
};

struct name name_of_cluster(unsigned generation);
struct name name_in_generation(unsigned generation, const char *what);
struct name name_of_log(unsigned generation, uint64_t index);
struct name name_of_snapshot(unsigned generation, const struct snapshot_id *id);
struct name name_of_piece(unsigned generation, const struct snapshot_id *id, uint64_t piece);

/* What follows the last slash. */
const char *name_without_folder(const struct name *name);

/* These read a name without its folder. They return false for anything that dust would not have written. */
bool name_read_cluster(const char *text, uint64_t *generation);
bool name_read_log(const char *text, uint64_t *index);
bool name_read_snapshot(const char *text, struct snapshot_id *id);
bool name_read_piece(const char *text, struct snapshot_id *id, uint64_t *piece);

static inline bool snapshot_id_equal(const struct snapshot_id *a, const struct snapshot_id *b)
{
    return a->index == b->index && a->time_us == b->time_us && a->member == b->member;
}

#endif
