/* shape - the intended numbers of voters and spares, and which members are spares. membership/roles.h keeps it up to
 * date. This is its form in a message and in the file app.db-dust/shape. No state; any thread. */
#ifndef DUST_RAFT_IDENTITY_SHAPE_H
#define DUST_RAFT_IDENTITY_SHAPE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "vfs/format/vid.h"
#include "vfs/util/err.h"

#define SHAPE_MEMBERS_MAX 32
#define SHAPE_BYTES_MAX (8 * (8 + 2 * SHAPE_MEMBERS_MAX))

/* They are part of the format. */
enum shape_mark {
    SHAPE_UNLISTED,
    SHAPE_SPARE,    /* it is a spare, whatever it was started as */
    SHAPE_STAND_IN, /* the cluster, and no operator, has made it a voter. Until it votes, it is a spare */
    SHAPE_AWAY,     /* a voter that is a spare until it returns (health/surplus.h). 0.8.0 takes it for unlisted */
};

struct shape {
    uint64_t term, edit; /* its version: the leader's term, and a counter. Term 0: there is no shape yet */
    uint64_t voters;     /* that the cluster is meant to have; 0: not known */
    uint64_t spares;
    uint64_t retiring; /* the voter that a spare is replacing; 0: none */
    struct {
        uint64_t id; /* 0: unused */
        uint64_t mark;
    } members[SHAPE_MEMBERS_MAX];
};

enum shape_mark shape_mark_of(const struct shape *s, uint64_t id);

/* Returns the number of bytes. */
size_t shape_encode(const struct shape *s, const struct vid *cluster, uint8_t out[SHAPE_BYTES_MAX]);

/* False, and *out is untouched: the bytes are damaged, or of another cluster. */
bool shape_decode(const uint8_t *data, size_t len, const struct vid *cluster, struct shape *out);

/* A file that is missing or unusable gives an empty shape: the other members have it too. */
void shape_load(const char *dir, const struct vid *cluster, struct shape *out);

/* Returns the errors of smallfile_save. */
int shape_save(const char *dir, const struct vid *cluster, const struct shape *s, struct err *e);

#endif
