/* release - a member's version, as it travels between members. Pure functions. */
#ifndef DUST_RAFT_NET_RELEASE_H
#define DUST_RAFT_NET_RELEASE_H

#include <stddef.h>
#include <stdint.h>

/* Version 0.8.0 uses each of 16 features only while every member reports its bit. */
#define FEATURES_OF_0_8_0 0xffffU

/* Version 0.1.0 reports nothing, so both fields are 0 for it. */
struct release {
    uint32_t features; /* only members of 0.8.0 and earlier read them */
    uint32_t version;  /* see version_number */
};

#define RELEASE_TEXT_MAX 16

/* The release of this build. */
struct release release_own(void);

/* "0.9.0". Returns `out`. */
const char *release_text(struct release r, char out[RELEASE_TEXT_MAX]);

/* As one slot of a note: the features in the low half, the version in the high half. */
uint64_t release_pack(struct release r);
struct release release_unpack(uint64_t slot);

/* What one incarnation of a member has reported. Little-endian on the wire: id 8, incarnation 8, packed release 8. */
struct release_line {
    uint64_t id;
    uint64_t incarnation;
    struct release release;
};
#define RELEASE_LINE_SIZE 24

void release_line_put(const struct release_line *line, uint8_t *out);
struct release_line release_line_get(const uint8_t *data);

#endif
