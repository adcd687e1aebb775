/* tools/dust/changes/rows, decoder_compare: the rows that differ between versions of a database, none of which is trusted.
 *
 *     1 byte     bit 0: report internal tables; bit 1: release the schema after each version; bit 2: JSON with marks;
 *                bit 3: pair by the declared key
 *     and for each version, which begins as a copy of the one before:
 *     2 bytes    its size, in units of SIZE_UNIT
 *     patches    1 byte for the length, 2 for the offset, and the bytes; a length of 0 ends the version
 *
 * Each version is compared with the one before it twice: with the parents that were kept and the blocks that were
 * written, as in the feed, and from scratch, as in `dust diff`. Both must end within a number of reads, and read nothing
 * outside the versions. They must report the same, unless SQLite finds a version damaged. */
#include "tests/changes/versions.h"
#include "tests/fuzz/fuzz.h"
#include "tools/dust/changes/format/change_json.h"
#include "tools/dust/changes/rows/decoder.h"
#include "tools/dust/changes/rows/memory_parents.h"

#define SIZE_UNIT 128u
#define VERSION_SIZE_MAX 65536u
#define VERSIONS_MAX 5
#define READS_MAX 1000000u

/* What one comparison has reported. */
struct report {
    struct json_writer json;
    crypto_generichash_state hash;
    uint8_t digest[16];
};

static unsigned n_reads;

static int read_counted(void *user, uint64_t offset, void *out, size_t len, struct err *e)
{
    check(++n_reads <= READS_MAX);
    return read_memory(user, offset, out, len, e);
}

static int digest_text(struct json_writer *w, struct err *e)
{
    struct report *r = w->user;

    (void)e;
    for (size_t i = 0; i < w->text.len; i++) {
        check(w->text.data[i] >= ' ' || (w->has_marks && w->text.data[i] < MARK_LIMIT));
    }
    crypto_generichash_update(&r->hash, w->text.data, w->text.len);
    w->text.len = 0;
    return DUST_OK;
}

static int take_schema(void *user, const struct schema_change *change, struct err *e)
{
    check(change->before != NULL || change->after != NULL);
    return json_write_schema(user, change, e);
}

static int take_row(void *user, const struct row_change *change, struct err *e)
{
    check(change->before != NULL || change->after != NULL);
    if (change->before != NULL && change->after != NULL && change->after->table->has_rowid) {
        check(change->before->table->has_rowid && change->before->rowid == change->after->rowid);
    }
    return json_write_row(user, change, e);
}

static bool compare(struct decoder *d, struct tracked_db *db, struct buffer pair[2],
    const struct written_blocks *written, struct report *out)
{
    const struct db_version before = {pair[0].len, read_counted, &pair[0]};
    const struct db_version after = {pair[1].len, read_counted, &pair[1]};
    const struct change_sink sink = {take_schema, take_row, &out->json};
    struct err e;
    int rv;

    out->json.flush = digest_text;
    out->json.user = out;
    crypto_generichash_init(&out->hash, NULL, 0, sizeof out->digest);
    n_reads = 0;
    err_clear(&e);
    rv = decoder_compare(d, db, &before, &after, written, &sink, &e);
    check_err(&e, rv);
    check((rv == DUST_OK || rv == DUST_CORRUPT) && db->has_parents == (rv == DUST_OK));
    digest_text(&out->json, &e);
    crypto_generichash_final(&out->hash, out->digest, sizeof out->digest);
    buffer_free(&out->json.text);
    return rv == DUST_OK;
}

static bool compare_from_scratch(
    struct decoder *d, const struct tracked_db *like, struct buffer pair[2], struct report *out)
{
    struct buffer parents = {.data = NULL};
    struct tracked_db db = {.parents = memory_parents(&parents),
        .shows_internal = like->shows_internal,
        .pairs_by_declared_key = like->pairs_by_declared_key};
    bool is_done = compare(d, &db, pair, NULL, out);

    tracked_db_release(&db);
    buffer_free(&parents);
    return is_done;
}

static bool is_intact(const struct buffer *version)
{
    sqlite3_int64 size = (sqlite3_int64)version->len;
    sqlite3_stmt *stmt = NULL;
    sqlite3 *db;
    bool yes;

    check(sqlite3_open(":memory:", &db) == SQLITE_OK);
    check(sqlite3_deserialize(db, "main", version->data, size, size, SQLITE_DESERIALIZE_READONLY) == SQLITE_OK);
    yes = sqlite3_prepare_v2(db, "PRAGMA integrity_check", -1, &stmt, NULL) == SQLITE_OK &&
          sqlite3_step(stmt) == SQLITE_ROW && strcmp((const char *)sqlite3_column_text(stmt, 0), "ok") == 0;
    sqlite3_finalize(stmt);
    sqlite3_close(db);
    return yes;
}

static struct buffer next_version(struct input *in, const struct buffer *last)
{
    size_t size = input_number(in, 2) * SIZE_UNIT % VERSION_SIZE_MAX;
    struct buffer next = {must_alloc(size), size, size};

    input_bytes(&(struct input){last->data, last->len}, next.data, size);
    for (size_t len; (len = input_number(in, 1)) != 0;) {
        size_t at = input_number(in, 2);
        uint8_t bytes[UINT8_MAX];

        input_bytes(in, bytes, len);
        if (at < size) {
            memcpy(next.data + at, bytes, len < size - at ? len : size - at);
        }
    }
    return next;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    uint64_t flags = input_number(&in, 1);
    struct buffer versions[VERSIONS_MAX + 1] = {{.data = must_alloc(0)}}, parents = {.data = NULL};
    struct tracked_db db = {.parents = memory_parents(&parents),
        .shows_internal = (flags & 1) != 0,
        .pairs_by_declared_key = (flags & 8) != 0};
    struct decoder *d = decoder_new("/tmp");
    struct numbers blocks = {.at = NULL};

    check(d != NULL);
    for (size_t n = 1; n <= VERSIONS_MAX && in.left != 0; n++) {
        struct report kept = {.json.has_marks = (flags & 4) != 0}, fresh = kept;
        struct written_blocks written;
        bool is_done, is_same;

        versions[n] = next_version(&in, &versions[n - 1]);
        written = differing_blocks(&versions[n - 1], &versions[n], &blocks);
        is_done = compare(d, &db, &versions[n - 1], &written, &kept);
        is_same = compare_from_scratch(d, &db, &versions[n - 1], &fresh) == is_done &&
                  memcmp(kept.digest, fresh.digest, sizeof kept.digest) == 0;
        for (size_t i = 1; !is_same && is_intact(&versions[i]); i++) {
            check(i < n);
        }
        if ((flags & 2) != 0) {
            tracked_db_release(&db);
        }
    }
    for (size_t i = 0; i <= VERSIONS_MAX; i++) {
        buffer_free(&versions[i]);
    }
    tracked_db_release(&db);
    decoder_free(d);
    buffer_free(&parents);
    numbers_free(&blocks);
    return 0;
}
