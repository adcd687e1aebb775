#include "raft/net/release.h"

#include <stdio.h>
#include <stdlib.h>

#include "vfs/util/bytes.h"

/* meson.build defines it from the file VERSION. The fallback is for tools that compile single files without meson. */
#ifndef DUST_VERSION_TEXT
#define DUST_VERSION_TEXT "0.0.1"
#endif

#define PART_BITS 10u
#define PART_MASK ((1u << PART_BITS) - 1)
#define FIRST_VERSION (1u << PART_BITS) /* 0.1.0 */

/* Returns this build's features, and its version with the three parts packed into one number. */
struct release release_own(void)
{
    struct release r = {.features = FEATURE_ANY_PAGE_SIZE | FEATURE_HOST_NAMES | FEATURE_EARLY_COMMIT |
                                    FEATURE_HTTP_URL | FEATURE_COMMIT_TIMES | FEATURE_OVERLAPPING_READS |
                                    FEATURE_NAMED_LOCKS | FEATURE_HEALTH | FEATURE_DATABASES | FEATURE_MEMBER_WAIT |
                                    FEATURE_RENAMES | FEATURE_SHAPE | FEATURE_AWAITED_LEASE | FEATURE_READ_LEASE |
                                    FEATURE_PAUSE | FEATURE_ANY_NAMES | FEATURE_BARRIERS};
    const char *next = DUST_VERSION_TEXT;

    for (unsigned i = 0; i < 3; i++) {
        char *end;

        r.version = r.version << PART_BITS | ((uint32_t)strtoul(next, &end, 10) & PART_MASK);
        next = *end == '.' ? end + 1 : end;
    }
    return r;
}

const char *release_text(struct release r, char out[RELEASE_TEXT_MAX])
{
    uint32_t v = r.version != 0 ? r.version : FIRST_VERSION;

    snprintf(out, RELEASE_TEXT_MAX, "%u.%u.%u", v >> (2 * PART_BITS), v >> PART_BITS & PART_MASK, v & PART_MASK);
    return out;
}

uint64_t release_pack(struct release r)
{
    return (uint64_t)r.version << 32 | r.features;
}

struct release release_unpack(uint64_t slot)
{
    return (struct release){.features = (uint32_t)slot, .version = (uint32_t)(slot >> 32)};
}

void release_line_put(const struct release_line *line, uint8_t *out)
{
    put64(out, line->id);
    put64(out + 8, line->incarnation);
    put64(out + 16, release_pack(line->release));
}

struct release_line release_line_get(const uint8_t *data)
{
    return (struct release_line){
        .id = get64(data), .incarnation = get64(data + 8), .release = release_unpack(get64(data + 16))};
}
