#include "raft/net/release.h"

#include <stdio.h>

#include "vfs/util/bytes.h"
#include "vfs/util/version_number.h"

struct release release_own(void)
{
    return (struct release){.features = FEATURES_OF_0_8_0, .version = version_number(DUST_VERSION_TEXT)};
}

const char *release_text(struct release r, char out[RELEASE_TEXT_MAX])
{
    uint32_t v = r.version != 0 ? r.version : version_number("0.1.0");

    snprintf(out, RELEASE_TEXT_MAX, "%u.%u.%u", v >> (2 * VERSION_PART_BITS),
        v >> VERSION_PART_BITS & VERSION_PART_MASK, v & VERSION_PART_MASK);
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
