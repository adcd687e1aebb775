#include "tools/dust/archive/format/object.h"

#include <sodium.h>
#include <stdio.h>
#include <zstd.h>

#define MAGIC "dustarch"
#define COMPRESSION_LEVEL 1
#define HASH_SIZE 32u
#define CHECKSUM_SIZE 16u
#define TAG_SIZE crypto_aead_xchacha20poly1305_ietf_ABYTES

enum offset {
    AT_FORMAT = 8,
    AT_KIND = 10,
    AT_ENCRYPTED = 11,
    AT_PAGE_SIZE = 12,
    AT_N_PAGES = 16,
    AT_BODY_LEN = 20,
    AT_STORED_LEN = 24,
    AT_TALLY = 28,
    AT_CLUSTER = 32,
    AT_MEMBER = 48,
    AT_WRITTEN = 56,
    AT_CHAIN_START = 64,
    AT_SNAPSHOT = 72,
    AT_FROM = 80,
    AT_TO = 144,
    AT_NAME = 208,
    AT_KEY_ID = 304,
    AT_NONCE = 312,
    AT_BODY_HASH = 336,
    AT_MAC = 368,
    AT_CHECKSUM = 400,
};

/* Within `from` and `to`, which begin with the index. */
enum point_offset {
    POINT_HEAD = 8,
    POINT_CHUNK = 24,
    POINT_IS_SHARED = 28,
    POINT_PENDING = 32,
    POINT_HEAD_INDEX = 40,
    POINT_HEAD_TIME = 48,
    POINT_NEWEST_TIME = 56,
};

_Static_assert(AT_CHECKSUM + CHECKSUM_SIZE == OBJECT_HEADER_SIZE, "the header's size");
_Static_assert(OBJECT_HEADER_SIZE + ZSTD_COMPRESSBOUND(OBJECT_BODY_MAX) + TAG_SIZE <= OBJECT_SIZE_MAX, "the limit");

/* ---- keys ---- */

static void derive(const uint8_t secret[KEY_BYTES], const char *purpose, uint8_t *out, size_t size)
{
    uint8_t hash[HASH_SIZE];

    crypto_generichash(hash, sizeof hash, (const uint8_t *)purpose, strlen(purpose), secret, KEY_BYTES);
    memcpy(out, hash, size);
    sodium_memzero(hash, sizeof hash);
}

void codec_init(struct codec *c, const struct keys *keys)
{
    *c = (struct codec){.n_keys = keys->n};
    for (unsigned i = 0; i < keys->n; i++) {
        derive(keys->key[i].secret, "dust archive id", c->keys[i].id, sizeof c->keys[i].id);
        derive(keys->key[i].secret, "dust archive cipher", c->keys[i].cipher, sizeof c->keys[i].cipher);
        derive(keys->key[i].secret, "dust archive mac", c->keys[i].mac, sizeof c->keys[i].mac);
    }
}

void codec_deinit(struct codec *c)
{
    ZSTD_freeCCtx(c->compressor);
    ZSTD_freeDCtx(c->decompressor);
    sodium_memzero(c, sizeof *c);
}

static void header_mac(const struct codec_key *key, const uint8_t *header, uint8_t out[HASH_SIZE])
{
    crypto_generichash(out, HASH_SIZE, header, AT_MAC, key->mac, sizeof key->mac);
}

/* ---- encoding ---- */

static void put_point(uint8_t *p, const struct point *point)
{
    put64(p, point->at.index);
    memcpy(p + POINT_HEAD, point->at.head.b, 16);
    put32(p + POINT_CHUNK, point->at.chunk);
    p[POINT_IS_SHARED] = point->at.is_shared;
    put64(p + POINT_PENDING, point->at.pending);
    put64(p + POINT_HEAD_INDEX, point->head_index);
    put64(p + POINT_HEAD_TIME, point->head_time_us);
    put64(p + POINT_NEWEST_TIME, point->newest_time_us);
}

/* Writes the fields of a header, but for those that depend on the body or the key. */
static void put_fields(uint8_t *p, const char *name, const struct header *h)
{
    memset(p, 0, OBJECT_HEADER_SIZE);
    memcpy(p, MAGIC, AT_FORMAT); /* NOLINT(bugprone-not-null-terminated-result): the format has no NUL here */
    p[AT_FORMAT] = h->to.at.is_shared ? OBJECT_FORMAT_SHARED : OBJECT_FORMAT;
    p[AT_KIND] = (uint8_t)h->kind;

    /* These eight bytes hold either the pages' size and number, or the union of struct header. */
    if (h->page_size != 0) {
        put32(p + AT_PAGE_SIZE, h->page_size);
        put32(p + AT_N_PAGES, h->n_pages);
    } else {
        put64(p + AT_PAGE_SIZE, h->last_jump);
    }
    put32(p + AT_TALLY, h->tally);
    memcpy(p + AT_CLUSTER, h->cluster.b, 16);
    put64(p + AT_MEMBER, h->member);
    put64(p + AT_WRITTEN, h->written_us);
    put64(p + AT_CHAIN_START, h->chain_start);
    put64(p + AT_SNAPSHOT, h->snapshot);
    put_point(p + AT_FROM, &h->from);
    put_point(p + AT_TO, &h->to);
    snprintf((char *)p + AT_NAME, OBJECT_NAME_SIZE, "%s", name);
}

/* Compresses the body to the place after the header, encrypts it if there is a key, and sets *len to its size there. */
static int put_body(struct codec *c, const struct buffer *body, uint8_t *p, size_t *len, struct err *e)
{
    uint8_t *stored = p + OBJECT_HEADER_SIZE;

    if (c->compressor == NULL) {
        c->compressor = ZSTD_createCCtx();
    }
    if (c->compressor == NULL) {
        return out_of_memory(e);
    }
    *len = ZSTD_compressCCtx(
        c->compressor, stored, ZSTD_compressBound(body->len), body->data, body->len, COMPRESSION_LEVEL);
    if (ZSTD_isError(*len)) {
        return err_set(e, DUST_NOMEM, "cannot compress: %s", ZSTD_getErrorName(*len));
    }

    /* The name is authenticated too, so that the body cannot be passed off as another object's. */
    if (c->n_keys != 0) {
        randombytes_buf(p + AT_NONCE, crypto_aead_xchacha20poly1305_ietf_NPUBBYTES);
        crypto_aead_xchacha20poly1305_ietf_encrypt(
            stored, NULL, stored, *len, p + AT_NAME, OBJECT_NAME_SIZE, NULL, p + AT_NONCE, c->keys[c->key].cipher);
        *len += TAG_SIZE;
    }
    put32(p + AT_BODY_LEN, (uint32_t)body->len);
    put32(p + AT_STORED_LEN, (uint32_t)*len);
    return DUST_OK;
}

/* Builds the stored form of an object: the header, the compressed and perhaps encrypted body, and their hashes. */
int object_encode(struct codec *c, const char *name, const struct header *h, const struct buffer *body,
    struct buffer *out, struct err *e)
{
    size_t body_len = body != NULL ? body->len : 0, stored_len = 0;
    uint8_t *p;
    int rv;

    out->len = 0;
    if (body_len > OBJECT_BODY_MAX ||
        !buffer_reserve(out, OBJECT_HEADER_SIZE + ZSTD_compressBound(body_len) + TAG_SIZE)) {
        return out_of_memory(e);
    }
    p = out->data;
    put_fields(p, name, h);
    rv = body_len != 0 ? put_body(c, body, p, &stored_len, e) : DUST_OK;
    if (rv != DUST_OK) {
        return rv;
    }

    /* Each of these covers the one before it: the body's hash, the keyed hash of the header, and the checksum. */
    crypto_generichash(p + AT_BODY_HASH, HASH_SIZE, p + OBJECT_HEADER_SIZE, stored_len, NULL, 0);
    if (c->n_keys != 0) {
        p[AT_ENCRYPTED] = 1;
        memcpy(p + AT_KEY_ID, c->keys[c->key].id, sizeof c->keys[c->key].id);
        header_mac(&c->keys[c->key], p, p + AT_MAC);
    }
    crypto_generichash(p + AT_CHECKSUM, CHECKSUM_SIZE, p, AT_CHECKSUM, NULL, 0);
    out->len = OBJECT_HEADER_SIZE + stored_len;
    return DUST_OK;
}

/* ---- decoding ---- */

static int corrupt(const char *name, const char *how, struct err *e)
{
    err_set(e, DUST_CORRUPT, "%s is corrupt: %s", name, how);
    return DUST_CORRUPT;
}

static int truncated(const char *name, size_t len, size_t expected, struct err *e)
{
    err_set(e, DUST_CORRUPT, "%s is truncated: it has %zu bytes, and should have at least %zu", name, len, expected);
    return DUST_CORRUPT;
}

static struct point get_point(const uint8_t *p)
{
    struct point point = {.at = {.index = get64(p),
                              .chunk = get32(p + POINT_CHUNK),
                              .pending = get64(p + POINT_PENDING),
                              .is_shared = p[POINT_IS_SHARED] != 0},
        .head_index = get64(p + POINT_HEAD_INDEX),
        .head_time_us = get64(p + POINT_HEAD_TIME),
        .newest_time_us = get64(p + POINT_NEWEST_TIME)};

    memcpy(point.at.head.b, p + POINT_HEAD, 16);
    return point;
}

/* Finds the key with which the object was written, and authenticates the header with it. */
static int check_key(const struct codec *c, const char *name, const uint8_t *p, unsigned *key, struct err *e)
{
    uint8_t mac[HASH_SIZE];

    *key = 0;

    /* With a key, a plain object is refused, because anybody could have written it. */
    if (p[AT_ENCRYPTED] == 0) {
        return c->n_keys == 0
                   ? DUST_OK
                   : err_set(e, DUST_REFUSED,
                         "%s is not encrypted, but a key was given. Leave out --archive-key, or use another URL for an "
                         "encrypted archive",
                         name);
    }
    if (c->n_keys == 0) {
        return err_set(e, DUST_REFUSED, "the archive is encrypted. Give its key with --archive-key FILE");
    }
    while (*key < c->n_keys && memcmp(c->keys[*key].id, p + AT_KEY_ID, sizeof c->keys[0].id) != 0) {
        ++*key;
    }
    if (*key == c->n_keys) {
        return err_set(e, DUST_REFUSED,
            "wrong key: %s was encrypted with another one. Give --archive-key the file that the archiver had", name);
    }
    header_mac(&c->keys[*key], p, mac);
    return sodium_memcmp(mac, p + AT_MAC, sizeof mac) == 0 ? DUST_OK
                                                           : corrupt(name, "its header was changed without the key", e);
}

/* Checks that the kind, the sizes and the indexes of a header are within their limits. */
static bool is_plausible(const struct header *h, const uint8_t *p)
{
    bool has_pages = h->kind == OBJECT_PAGES || h->kind == OBJECT_SNAPSHOT;

    return h->kind >= OBJECT_CLUSTER && h->kind <= OBJECT_MANIFEST && get32(p + AT_BODY_LEN) <= OBJECT_BODY_MAX &&
           get32(p + AT_STORED_LEN) <= OBJECT_SIZE_MAX - OBJECT_HEADER_SIZE &&
           (get32(p + AT_BODY_LEN) == 0) == (get32(p + AT_STORED_LEN) == 0) && h->to.at.index < UINT64_MAX &&
           ((h->kind != OBJECT_LOG && h->kind != OBJECT_GAP) || h->from.at.index < h->to.at.index) &&
           (!has_pages || (h->n_pages != 0 && h->page_size >= ENTRY_PAGE_SIZE_MIN &&
                              h->page_size <= ENTRY_PAGE_SIZE_MAX && (h->page_size & (h->page_size - 1)) == 0));
}

/* Checks an object's header for damage, format, key and name, and unpacks its fields. */
int object_decode_header(
    const struct codec *c, const char *name, const struct buffer *stored, struct header *h, struct err *e)
{
    const uint8_t *p = stored->data;
    uint8_t checksum[CHECKSUM_SIZE];
    unsigned format, key;
    int rv;

    if (stored->len < OBJECT_HEADER_SIZE) {
        return truncated(name, stored->len, OBJECT_HEADER_SIZE, e);
    }

    /* Every format has the magic and the checksum in these places. Check them first, so that damage is not taken for a
     * newer format or a wrong key. */
    crypto_generichash(checksum, sizeof checksum, p, AT_CHECKSUM, NULL, 0);
    if (memcmp(p, MAGIC, AT_FORMAT) != 0 || memcmp(checksum, p + AT_CHECKSUM, sizeof checksum) != 0) {
        return corrupt(name, "its header has changed", e);
    }
    format = p[AT_FORMAT] | (unsigned)p[AT_FORMAT + 1] << 8;
    if (format != OBJECT_FORMAT && format != OBJECT_FORMAT_SHARED) {
        err_set(e, DUST_VERSION,
            "%s has archive format %u, but this version of dust reads formats up to %u. Upgrade dust", name, format,
            OBJECT_FORMAT_SHARED);
        return DUST_VERSION;
    }
    rv = check_key(c, name, p, &key, e);
    if (rv != DUST_OK) {
        return rv;
    }
    if (strncmp((const char *)p + AT_NAME, name, OBJECT_NAME_SIZE) != 0) {
        err_set(e, DUST_CORRUPT, "%s holds the contents of %.*s: objects were swapped or renamed", name,
            (int)OBJECT_NAME_SIZE, (const char *)p + AT_NAME);
        return DUST_CORRUPT;
    }
    *h = (struct header){.kind = p[AT_KIND],
        .member = get64(p + AT_MEMBER),
        .written_us = get64(p + AT_WRITTEN),
        .from = get_point(p + AT_FROM),
        .to = get_point(p + AT_TO),
        .chain_start = get64(p + AT_CHAIN_START),
        .snapshot = get64(p + AT_SNAPSHOT),
        .tally = get32(p + AT_TALLY),
        .size = OBJECT_HEADER_SIZE + get32(p + AT_STORED_LEN),
        .key = key};

    /* The other kinds have no pages, and use the same bytes for the last jump. */
    if (h->kind == OBJECT_PAGES || h->kind == OBJECT_SNAPSHOT || h->kind == OBJECT_OLDEST) {
        h->page_size = get32(p + AT_PAGE_SIZE);
        h->n_pages = get32(p + AT_N_PAGES);
    } else {
        h->last_jump = get64(p + AT_PAGE_SIZE);
    }
    memcpy(h->cluster.b, p + AT_CLUSTER, 16);
    return is_plausible(h, p) ? DUST_OK : corrupt(name, "a field of its header is out of range", e);
}

/* Decrypts the stored body in place if there is a key, and decompresses it into *body. */
static int get_body(struct codec *c, const char *name, uint8_t *p, unsigned key, struct buffer *body, struct err *e)
{
    size_t body_len = get32(p + AT_BODY_LEN), len = get32(p + AT_STORED_LEN);
    uint8_t *stored = p + OBJECT_HEADER_SIZE;

    if (c->n_keys != 0) {
        if (crypto_aead_xchacha20poly1305_ietf_decrypt(stored, NULL, NULL, stored, len, p + AT_NAME, OBJECT_NAME_SIZE,
                p + AT_NONCE, c->keys[key].cipher) != 0) {
            return corrupt(name, "its body cannot be decrypted", e);
        }
        len -= TAG_SIZE;
    }
    if (c->decompressor == NULL) {
        c->decompressor = ZSTD_createDCtx();
    }
    if (c->decompressor == NULL || !buffer_reserve(body, body_len)) {
        return out_of_memory(e);
    }
    if (ZSTD_decompressDCtx(c->decompressor, body->data, body_len, stored, len) != body_len) {
        return corrupt(name, "its body cannot be decompressed", e);
    }
    body->len = body_len;
    return DUST_OK;
}

/* Checks a whole object against its header, and unpacks its body. */
int object_decode(
    struct codec *c, const char *name, struct buffer *stored, struct header *h, struct buffer *body, struct err *e)
{
    int rv = object_decode_header(c, name, stored, h, e);
    uint8_t hash[HASH_SIZE];
    size_t len;

    body->len = 0;
    if (rv != DUST_OK) {
        return rv;
    }
    len = get32(stored->data + AT_STORED_LEN);
    if (stored->len < OBJECT_HEADER_SIZE + len) {
        return truncated(name, stored->len, OBJECT_HEADER_SIZE + len, e);
    }
    if (stored->len > OBJECT_HEADER_SIZE + len) {
        return corrupt(name, "bytes were added at its end", e);
    }
    crypto_generichash(hash, sizeof hash, stored->data + OBJECT_HEADER_SIZE, len, NULL, 0);
    if (memcmp(hash, stored->data + AT_BODY_HASH, sizeof hash) != 0) {
        return corrupt(name, "its body has changed", e);
    }
    return len != 0 ? get_body(c, name, stored->data, h->key, body, e) : DUST_OK;
}

bool object_has_magic(const struct buffer *stored)
{
    return stored->len >= AT_FORMAT && memcmp(stored->data, MAGIC, AT_FORMAT) == 0;
}
