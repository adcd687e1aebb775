/* raft/envelope: log entries about databases. If bit 0 of the first byte is set, the rest is cut to a multiple of 8
 * bytes and gets the magic and the format. An entry that is read lies within the input, and is written the same. */
#include "raft/identity/database_name.h"
#include "raft/storage/envelope.h"
#include "tests/fuzz/fuzz.h"

static const uint8_t magic[4] = {'d', 'l', 'e', 3};

static void check_renaming(const struct envelope *v)
{
    uint8_t again[RENAMING_SIZE_MAX];
    struct renaming r;

    check(renaming_read(v, &r) && r.is_directory == (v->database == 0));
    check(database_name_check(r.from, strlen(r.from), NULL) == DUST_OK);
    check(database_name_check(r.to, strlen(r.to), NULL) == DUST_OK);
    check(renaming_write(&r, again) == v->len && memcmp(again, v->body, v->len) == 0);
}

static void check_wrapped(const struct envelope *v, const uint8_t *entry, size_t len)
{
    check(v->kind == entry[4] && v->kind >= ENVELOPE_CHUNK && v->kind <= ENVELOPE_RENAME);
    check(v->database == le_get(entry + 8, 8));
    check(v->body == entry + ENVELOPE_HEAD_SIZE && v->len <= len && ENVELOPE_HEAD_SIZE + v->len + entry[5] == len);
    check(v->database != 0 || v->kind == ENVELOPE_CREATE || v->kind == ENVELOPE_CANCEL ||
          v->kind == ENVELOPE_RENAME); /* the first is never dropped */
    if (v->kind == ENVELOPE_RENAME) {
        check_renaming(v);
    }
    check(v->kind != ENVELOPE_CHUNK || (v->len != 0 && v->len % 8 == 0));
    check(v->kind != ENVELOPE_CREATE || database_name_check((const char *)v->body, v->len, NULL) == DUST_OK);
}

static void check_written(const struct envelope *v, const uint8_t *entry, size_t len)
{
    size_t used = (size_t)(v->body - entry) + v->len;
    uint8_t *again = must_alloc(len);

    check(envelope_size(v) == len);
    envelope_write(v, again);
    check(memcmp(again, entry, used) == 0 && all_are(again + used, 0, len - used));
    free(again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    bool is_put_right = (input_number(&in, 1) & 1) != 0 && in.left >= 8;
    size_t len = is_put_right ? in.left / 8 * 8 : in.left;
    uint8_t *entry = exact_copy(in.p, len);
    struct envelope v = {.database = 0}, other;
    struct err e;
    int rv;

    if (is_put_right) {
        memcpy(entry, magic, sizeof magic);
    }
    err_clear(&e);
    rv = envelope_read(entry, len, &v, &e);
    check_err(&e, rv);
    if (len < sizeof magic || memcmp(entry, magic, sizeof magic) != 0) {
        check(rv == DUST_OK && v.kind == ENVELOPE_CHUNK && v.database == 0 && v.body == entry && v.len == len);
    } else if (rv == DUST_OK) {
        check_wrapped(&v, entry, len);
    } else {
        check(rv == DUST_CORRUPT || rv == DUST_VERSION);
    }
    if (rv == DUST_OK) {
        check_written(&v, entry, len);
    }
    check(envelope_is_chunk_of(entry, len, v.database, &other) == (rv == DUST_OK && v.kind == ENVELOPE_CHUNK));
    check(!envelope_is_chunk_of(entry, len, v.database ^ 1, &other));
    free(entry);
    return 0;
}
