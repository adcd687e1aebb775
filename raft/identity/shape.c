/* The format is little-endian words of 8 bytes: the cluster's id (two), term, edit, voters, spares, retiring, an id and
 * a mark for each listed member, and the XXH64 of all that. */
#include "raft/identity/shape.h"

#include <string.h>
#include <xxhash.h>

#include "raft/util/smallfile.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/bytes.h"
#include "vfs/util/off_stack.h"

#define WORD 8U
#define FIXED_BYTES (8 * WORD)

enum shape_mark shape_mark_of(const struct shape *s, uint64_t id)
{
    for (unsigned i = 0; id != 0 && i < SHAPE_MEMBERS_MAX; i++) {
        if (s->members[i].id == id && s->members[i].mark <= SHAPE_AWAY) {
            return (enum shape_mark)s->members[i].mark;
        }
    }
    return SHAPE_UNLISTED;
}

static void put(uint8_t **at, uint64_t value)
{
    put64(*at, value);
    *at += WORD;
}

static uint64_t take(const uint8_t **at)
{
    *at += WORD;
    return get64(*at - WORD);
}

/* Writes a shape in the format above, leaving out the unused places for members. */
size_t shape_encode(const struct shape *s, const struct vid *cluster, uint8_t out[SHAPE_BYTES_MAX])
{
    uint8_t *at = out + sizeof cluster->b;

    memcpy(out, cluster->b, sizeof cluster->b);
    put(&at, s->term);
    put(&at, s->edit);
    put(&at, s->voters);
    put(&at, s->spares);
    put(&at, s->retiring);
    for (unsigned i = 0; i < SHAPE_MEMBERS_MAX; i++) {
        if (s->members[i].id != 0) {
            put(&at, s->members[i].id);
            put(&at, s->members[i].mark);
        }
    }
    put(&at, XXH64(out, (size_t)(at - out), 0));
    return (size_t)(at - out);
}

/* Reads a shape in the format above, after checking its length, its checksum and its cluster. */
bool shape_decode(const uint8_t *data, size_t len, const struct vid *cluster, struct shape *out)
{
    const uint8_t *at;

    if (len < FIXED_BYTES || len > SHAPE_BYTES_MAX || len % (2 * WORD) != 0) {
        return false;
    }
    at = data + len - WORD;
    if (take(&at) != XXH64(data, len - WORD, 0) || memcmp(data, cluster->b, sizeof cluster->b) != 0) {
        return false;
    }
    at = data + sizeof cluster->b;
    memset(out, 0, sizeof *out);
    out->term = take(&at);
    out->edit = take(&at);
    out->voters = take(&at);
    out->spares = take(&at);
    out->retiring = take(&at);
    for (unsigned i = 0; at < data + len - WORD; i++) {
        out->members[i].id = take(&at);
        out->members[i].mark = take(&at);
    }
    return true;
}

void shape_load(const char *dir, const struct vid *cluster, struct shape *out)
{
    OFF_STACK(char, path, PATH_SIZE);
    char bytes[SHAPE_BYTES_MAX + 1];
    size_t len;

    memset(out, 0, sizeof *out);
    if (smallfile_path(path, dir, DATA_SHAPE, NULL) == DUST_OK &&
        smallfile_read(path, bytes, SHAPE_BYTES_MAX, &len, NULL) == DUST_OK) {
        (void)shape_decode((const uint8_t *)bytes, len, cluster, out);
    }
}

int shape_save(const char *dir, const struct vid *cluster, const struct shape *s, struct err *e)
{
    uint8_t bytes[SHAPE_BYTES_MAX];

    return smallfile_save(dir, DATA_SHAPE, (const char *)bytes, shape_encode(s, cluster, bytes), e);
}
