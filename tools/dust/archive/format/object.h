/* object - the bytes of one object of an archive: a header, and a body that is compressed and may be encrypted.
 * README.md beside it has the format. What is decoded is not trusted. A codec is for one thread at a time. */
#ifndef DUST_TOOLS_ARCHIVE_OBJECT_H
#define DUST_TOOLS_ARCHIVE_OBJECT_H

#include "raft/identity/key.h"
#include "tools/dust/archive/format/point.h"
#include "tools/dust/archive/util/buffer.h"

#define OBJECT_FORMAT 1u
#define OBJECT_FORMAT_SHARED 2u /* of an object that ends in a log of several databases */
#define OBJECT_HEADER_SIZE 416u
#define OBJECT_NAME_SIZE 96u
#define OBJECT_BODY_MAX ((size_t)8 << 20)                       /* before compression */
#define OBJECT_SIZE_MAX (OBJECT_BODY_MAX + ((size_t)128 << 10)) /* as it is stored */

enum object_kind {
    OBJECT_NONE,      /* never stored */
    OBJECT_CLUSTER,   /* says whose generation this is */
    OBJECT_START,     /* the log begins at `to` */
    OBJECT_GAP,       /* the transactions between `from` and `to` were not archived */
    OBJECT_LOG,       /* the body has the records between `from` and `to` */
    OBJECT_PAGES,     /* the body is a piece of a snapshot */
    OBJECT_SNAPSHOT,  /* all pieces of the snapshot at `to` are there */
    OBJECT_LATEST,    /* a copy of the header of a recent object of the log */
    OBJECT_OLDEST,    /* what comes before the snapshot at `to` has expired */
    OBJECT_RETENTION, /* how far back the generation can be restored */
    OBJECT_MANIFEST,  /* as OBJECT_SNAPSHOT, for several databases; the body lists them */
};

struct header {
    enum object_kind kind;
    struct vid cluster;
    uint64_t member, written_us;
    struct point from, to;
    uint64_t chain_start;        /* the index at which the log last began, or went on after a gap */
    uint64_t snapshot;           /* 1 + the index of the newest snapshot that the writer knew; 0: none */
    uint32_t page_size, n_pages; /* of a snapshot, its pieces and `oldest`; the other kinds store this instead: */
    union {
        uint64_t last_jump;        /* the log: the name of the last object in which the times go back, or 0 */
        uint64_t keep_ms;          /* the retention */
        uint64_t earlier_recorded; /* a cluster: as in struct generation */
    };
    uint32_t tally; /* a sum of the sizes of other objects, as README.md says */
    uint32_t size;  /* set by decoding: of the whole object, as it was stored */
    unsigned key;   /* set by decoding: which of the codec's keys it has */
};

/* The tally of the log object that follows this one. `h` may be `latest`. */
static inline uint32_t tally_after(const struct header *h)
{
    return h->kind == OBJECT_LATEST ? h->tally : h->tally + h->size;
}

struct codec {
    unsigned n_keys; /* 0: objects are not encrypted */
    struct codec_key {
        uint8_t id[8], cipher[32], mac[32];
    } keys[KEYS_MAX];
    unsigned key;                   /* the one to encrypt with */
    struct ZSTD_CCtx_s *compressor; /* not ZSTD_CCtx: the command includes this file, and builds without zstd.h */
    struct ZSTD_DCtx_s *decompressor;
};

void codec_init(struct codec *c, const struct keys *keys);
void codec_deinit(struct codec *c);

/* Replaces the contents of *out with the object. `body` may be NULL. */
int object_encode(struct codec *c, const char *name, const struct header *h, const struct buffer *body,
    struct buffer *out, struct err *e);

/* These check that the bytes are the object `name`, and name it in their error.
 *
 * DUST_CORRUPT  they are damaged, or another object's
 * DUST_REFUSED  the key is missing or wrong, or the object is not encrypted although there is a key
 * DUST_VERSION  a newer version of dust wrote them */
int object_decode_header(
    const struct codec *c, const char *name, const struct buffer *stored, struct header *h, struct err *e);

/* It decrypts in place, and replaces the contents of *body. */
int object_decode(
    struct codec *c, const char *name, struct buffer *stored, struct header *h, struct buffer *body, struct err *e);

/* Do these bytes begin as an object does, of any format? */
bool object_has_magic(const struct buffer *stored);

#endif
