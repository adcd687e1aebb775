/* Runs the decoder for test_decoder.py.
 *
 *     decoder_driver [internal] [marks] [declared]
 *
 * It works in the current folder, and takes one command from each line of its input:
 *
 *     follow FILE         compare FILE with the version before, given the blocks that differ, as the feed does
 *     extra FILE          the same, with further blocks, some of them twice
 *     release FILE        the same as follow, after the schema was released
 *     lose FILE           the same as follow, after the parents were lost
 *     files BEFORE AFTER  compare two files, as dust diff does; "-" is an empty database
 *
 * The answer is a line of JSON for each change, and then "ok" or "error: ...". */
#include <stdio.h>
#include <sys/stat.h>

#include "tests/changes/versions.h"
#include "tools/dust/changes/format/change_json.h"
#include "tools/dust/changes/rows/decoder.h"
#include "tools/dust/changes/rows/files.h"
#include "tools/dust/changes/rows/memory_parents.h"

struct driver {
    struct decoder *decoder;
    struct tracked_db db;
    struct buffer parents, latest;
    struct numbers blocks;
    struct json_writer json;
    struct change_sink sink;
};

static int print_text(struct json_writer *w, struct err *e)
{
    size_t len = w->text.len;

    w->text.len = 0;
    return len == 0 || fwrite(w->text.data, len, 1, stdout) == 1 ? DUST_OK : err_set(e, DUST_IO, "cannot print");
}

static int end_line(struct json_writer *w, int rv, struct err *e)
{
    return rv == DUST_OK && !buffer_append(&w->text, "\n", 1) ? out_of_memory(e) : rv;
}

static int take_schema(void *user, const struct schema_change *change, struct err *e)
{
    return end_line(user, json_write_schema(user, change, e), e);
}

static int take_row(void *user, const struct row_change *change, struct err *e)
{
    return end_line(user, json_write_row(user, change, e), e);
}

static struct buffer read_whole(const char *path)
{
    struct buffer bytes = {.data = NULL};
    FILE *f = fopen(path, "rbe");
    struct stat st;

    if (f == NULL || fstat(fileno(f), &st) != 0 || !buffer_reserve(&bytes, (size_t)st.st_size)) {
        abort();
    }
    bytes.len = fread(bytes.data, 1, (size_t)st.st_size, f);
    fclose(f);
    return bytes;
}

/* They are out of order, and some lie beyond the end. */
static void add_extra_blocks(struct numbers *blocks, size_t size)
{
    for (uint64_t i = 0; i < 20; i++) {
        // NOLINTNEXTLINE(clang-analyzer-core.DivideZero): the divisor is at least 3
        if (!numbers_add(blocks, (i * 7919 + blocks->n) % (size / VERSION_BLOCK_SIZE + 3))) {
            abort();
        }
    }
}

static int follow(struct driver *d, const char *how, const char *path, struct err *e)
{
    struct buffer next = read_whole(path);
    const struct db_version before = memory_version(&d->latest), after = memory_version(&next);
    int rv;

    differing_blocks(&d->latest, &next, &d->blocks);
    if (strcmp(how, "extra") == 0) {
        add_extra_blocks(&d->blocks, next.len);
    } else if (strcmp(how, "release") == 0) {
        tracked_db_release(&d->db);
    } else if (strcmp(how, "lose") == 0) {
        d->db.has_parents = false;
        for (size_t i = 0; i < d->parents.len; i += 4) { /* what a crash leaves can be anything */
            d->parents.data[i] = (uint8_t)(i / 3);
        }
    }
    rv = decoder_compare(
        d->decoder, &d->db, &before, &after, &(struct written_blocks){d->blocks.at, d->blocks.n}, &d->sink, e);
    buffer_free(&d->latest);
    d->latest = next;
    return rv;
}

static void answer(struct driver *d, const char *line)
{
    char command[16] = "", first[256] = "", second[256] = "";
    struct err e = {0};
    unsigned flags = (d->db.shows_internal ? COMPARE_SHOWS_INTERNAL : 0) |
                     (d->db.pairs_by_declared_key ? COMPARE_BY_DECLARED_KEY : 0);
    int rv = sscanf(line, "%15s %255s %255s", command, first, second) == 3
                 ? compare_files(strcmp(first, "-") != 0 ? first : NULL, second, flags, ".", &d->sink, &e)
                 : follow(d, command, first, &e);

    rv = rv == DUST_OK ? print_text(&d->json, &e) : rv;
    d->json.text.len = 0;
    if (rv == DUST_OK) {
        puts("ok");
    } else {
        printf("\nerror: %s\n", e.text);
    }
    fflush(stdout);
}

int main(int argc, char **argv)
{
    struct driver d = {.decoder = decoder_new("."), .json = {.flush = print_text}};
    char line[600];

    d.db.parents = memory_parents(&d.parents);
    d.sink = (struct change_sink){take_schema, take_row, &d.json};
    for (int i = 1; i < argc; i++) {
        d.db.shows_internal |= strcmp(argv[i], "internal") == 0;
        d.db.pairs_by_declared_key |= strcmp(argv[i], "declared") == 0;
        d.json.has_marks |= strcmp(argv[i], "marks") == 0;
    }
    while (d.decoder != NULL && fgets(line, sizeof line, stdin) != NULL) {
        answer(&d, line);
    }
    tracked_db_release(&d.db);
    decoder_free(d.decoder);
    buffer_free(&d.parents);
    buffer_free(&d.latest);
    buffer_free(&d.json.text);
    numbers_free(&d.blocks);
    return 0;
}
