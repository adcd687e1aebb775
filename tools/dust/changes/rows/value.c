#include "tools/dust/changes/rows/value.h"

#include "tools/dust/changes/rows/btree.h"
#include "tools/dust/common/utf8.h"
#include "vfs/util/bytes.h"

#define PIECE_SIZE 12288u

/* Sets *out to a range of the value's bytes, which it reads into `spare` if they are not in memory. `spare` has room
 * for `len` bytes. */
static int stored_bytes(
    const struct sql_value *v, uint32_t at, uint32_t len, uint8_t *spare, const uint8_t **out, struct err *e)
{
    *out = v->bytes != NULL ? v->bytes + at : spare;
    return v->bytes != NULL ? DUST_OK : payload_read(v->payload, v->offset + at, spare, len, e);
}

static uint32_t code_unit(const uint8_t *p, int encoding)
{
    return encoding == SQLITE_UTF16LE ? (uint32_t)p[1] << 8 | p[0] : (uint32_t)p[0] << 8 | p[1];
}

static bool is_high_surrogate(uint32_t unit)
{
    return (unit & 0xfc00) == 0xd800;
}

static size_t utf16_to_utf8(const uint8_t *in, uint32_t len, int encoding, char *out)
{
    size_t n = 0;

    for (uint32_t i = 0; i + 1 < len; i += 2) {
        uint32_t code = code_unit(in + i, encoding);

        if (is_high_surrogate(code) && i + 3 < len && (code_unit(in + i + 2, encoding) & 0xfc00) == 0xdc00) {
            i += 2;
            code = 0x10000 + ((code & 0x3ff) << 10 | (code_unit(in + i, encoding) & 0x3ff));
        }
        n += utf8_encode(code, out + n);
    }
    return n;
}

/* Returns the length of a piece of text without a last character that may go on in the next piece. */
static uint32_t whole_characters(const uint8_t *text, uint32_t len, int encoding)
{
    if (encoding != SQLITE_UTF8) {
        return is_high_surrogate(code_unit(text + len - 2, encoding)) ? len - 2 : len;
    }
    for (uint32_t back = 1; back < UTF8_CHARACTER_MAX; back++) {
        if (text[len - back] >= 0xc0) {
            return len - back;
        }
    }
    return len;
}

static int take_utf16(const uint8_t *text, uint32_t len, int encoding, take_bytes_fn take, void *user, struct err *e)
{
    char utf8[PIECE_SIZE / 2 * 3 + UTF8_CHARACTER_MAX];
    size_t n = utf16_to_utf8(text, len, encoding, utf8);

    return n != 0 ? take(user, (const uint8_t *)utf8, n, e) : DUST_OK;
}

/* Passes a text or blob to `take` piece by piece, converting UTF-16 to UTF-8. */
int sql_value_read(const struct sql_value *v, take_bytes_fn take, void *user, struct err *e)
{
    bool is_text = v->type == SQLITE_TEXT;
    uint8_t spare[PIECE_SIZE];
    int rv = DUST_OK;

    for (uint32_t at = 0, len; rv == DUST_OK && at < v->size; at += len) {
        const uint8_t *piece;

        len = v->size - at < PIECE_SIZE ? v->size - at : PIECE_SIZE;
        rv = stored_bytes(v, at, len, spare, &piece, e);
        if (rv != DUST_OK) {
            break;
        }

        /* Shorten the piece if it would end inside a character. */
        len = is_text && at + len < v->size ? whole_characters(piece, len, v->encoding) : len;
        rv = is_text && v->encoding != SQLITE_UTF8 ? take_utf16(piece, len, v->encoding, take, user, e)
                                                   : take(user, piece, len, e);
    }
    return rv;
}

struct hashing {
    crypto_generichash_state *hash;
    uint64_t size;
};

static int take_into_hash(void *user, const uint8_t *bytes, size_t len, struct err *e)
{
    struct hashing *h = user;

    (void)e;
    h->size += len;
    crypto_generichash_update(h->hash, bytes, len);
    return DUST_OK;
}

static uint64_t number_bits(const struct sql_value *v)
{
    uint64_t bits = v->type == SQLITE_INTEGER ? (uint64_t)v->integer : 0;

    if (v->type == SQLITE_FLOAT) {
        memcpy(&bits, &v->real, sizeof bits);
    }
    return bits;
}

/* The size comes last, so that a list of values can be read back in only one way. A number's bits take the size's
 * place. */
int sql_value_hash(const struct sql_value *v, crypto_generichash_state *hash, struct err *e)
{
    struct hashing h = {hash, number_bits(v)};
    uint8_t end[9] = {[8] = (uint8_t)v->type};
    int rv = sql_value_read(v, take_into_hash, &h, e);

    put64(end, h.size);
    crypto_generichash_update(hash, end, sizeof end);
    return rv;
}

/* Compares two texts of different encodings by the hashes of their UTF-8, because their pieces do not line up. */
static int compare_by_hash(const struct sql_value *const both[2], bool *is_equal, struct err *e)
{
    uint8_t digest[2][crypto_generichash_BYTES];
    int rv = DUST_OK;

    for (unsigned i = 0; i < 2; i++) {
        crypto_generichash_state hash;

        crypto_generichash_init(&hash, NULL, 0, sizeof digest[i]);
        if (rv == DUST_OK) {
            rv = sql_value_hash(both[i], &hash, e);
        }
        crypto_generichash_final(&hash, digest[i], sizeof digest[i]);
    }
    *is_equal = memcmp(digest[0], digest[1], sizeof digest[0]) == 0;
    return rv;
}

/* Compares two values for equality, reading long ones piece by piece. */
int sql_value_compare(const struct sql_value *a, const struct sql_value *b, bool *is_equal, struct err *e)
{
    uint8_t spare[2][PIECE_SIZE];
    int rv = DUST_OK;

    /* Equal texts in different encodings have different bytes. */
    if (a->type == SQLITE_TEXT && b->type == SQLITE_TEXT && a->encoding != b->encoding) {
        return compare_by_hash((const struct sql_value *const[]){a, b}, is_equal, e);
    }
    *is_equal = a->type == b->type && a->size == b->size && number_bits(a) == number_bits(b);
    for (uint32_t at = 0; *is_equal && at < a->size; at += PIECE_SIZE) {
        uint32_t len = a->size - at < PIECE_SIZE ? a->size - at : PIECE_SIZE;
        const uint8_t *left, *right = NULL;

        rv = stored_bytes(a, at, len, spare[0], &left, e);
        if (rv == DUST_OK) {
            rv = stored_bytes(b, at, len, spare[1], &right, e);
        }
        *is_equal = rv == DUST_OK && memcmp(left, right, len) == 0;
    }
    return rv;
}
