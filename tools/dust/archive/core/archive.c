#include "tools/dust/archive/core/archive.h"

#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

#define FIRST_WINDOW 64U
#define WINDOW_GROWTH 16U

int archive_open(struct archive *a, const char *url, const struct keys *keys, const atomic_bool *cancelled,
    struct retries retries, struct err *e)
{
    int rv;

    *a = (struct archive){.url = url, .keys = keys};
    if (sodium_init() < 0) {
        return err_set(e, DUST_IO, "cannot initialize the random number generator");
    }
    rv = target_open(url, cancelled, retries, &a->target, e);
    if (rv == DUST_OK) {
        codec_init(&a->codec, keys);
    }
    return rv;
}

void archive_close(struct archive *a)
{
    target_close(a->target);
    codec_deinit(&a->codec);
    buffer_free(&a->stored);
    buffer_free(&a->unused);
    a->target = NULL;
}

/* ---- objects ---- */

static int check_cluster(const struct archive *a, const struct name *name, const struct header *h, struct err *e)
{
    return vid_none(&a->generation.cluster) || vid_equal(&h->cluster, &a->generation.cluster)
               ? DUST_OK
               : err_set(e, DUST_CORRUPT, "%s is from the archive of another cluster", name->text);
}

/* Decodes what was fetched: the whole object, or only its header if `body` is NULL. */
static int decode(struct archive *a, const struct name *name, struct header *h, struct buffer *body, struct err *e)
{
    return body != NULL ? object_decode(&a->codec, name->text, &a->stored, h, body, e)
                        : object_decode_header(&a->codec, name->text, &a->stored, h, e);
}

static int fetch(struct archive *a, const struct name *name, struct header *h, struct buffer *body, struct err *e)
{
    size_t limit = body != NULL ? OBJECT_SIZE_MAX + 1 : OBJECT_HEADER_SIZE;
    // NOLINTNEXTLINE(clang-analyzer-core.NullDereference): the analyzer takes &a->unused for NULL
    int rv = target_get(a->target, name->text, limit, &a->stored, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = decode(a, name, h, body, e);

    /* Callers act on damage, so rule out that the fault was on the way. */
    if (rv == DUST_CORRUPT && !target_is_directory(a->target)) {
        rv = target_get_whole(a->target, name->text, limit, &a->stored, e);
        if (rv == DUST_OK) {
            rv = decode(a, name, h, body, e);
        }
    }
    return rv == DUST_OK ? check_cluster(a, name, h, e) : rv;
}

int archive_get(struct archive *a, struct name name, struct header *h, struct buffer *body, struct err *e)
{
    return fetch(a, &name, h, body != NULL ? body : &a->unused, e);
}

int archive_get_header(struct archive *a, struct name name, struct header *h, struct err *e)
{
    return fetch(a, &name, h, NULL, e);
}

int archive_get_listed_header(struct archive *a, struct name name, uint64_t size, struct header *h, struct err *e)
{
    int rv = archive_get_header(a, name, h, e);

    if (rv == DUST_OK && size != SIZE_UNLISTED && size != h->size) {
        return err_set(e, DUST_CORRUPT, "%s has %" PRIu64 " bytes instead of %" PRIu32, name.text, size, h->size);
    }
    return rv;
}

int archive_encode(
    struct archive *a, struct name name, struct header *h, const struct buffer *body, struct buffer *out, struct err *e)
{
    h->cluster = a->generation.cluster;
    a->codec.key = a->generation.key;
    return object_encode(&a->codec, name.text, h, body, out, e);
}

int archive_put(
    struct archive *a, struct name name, struct header *h, const struct buffer *body, enum put_mode mode, struct err *e)
{
    int rv = archive_encode(a, name, h, body, &a->stored, e);

    return rv == DUST_OK ? target_put(a->target, name.text, &a->stored, mode, e) : rv;
}

int archive_remove(struct archive *a, struct name name, struct err *e)
{
    return target_remove(a->target, name.text, e);
}

/* ---- listings ---- */

struct listing {
    struct numbers *numbers;
    struct snapshot_list *snapshots;
    uint64_t last;
    size_t limit;
    bool is_incomplete; /* memory has run out */
};

void snapshot_list_free(struct snapshot_list *list)
{
    free(list->at);
    *list = (struct snapshot_list){.at = NULL};
}

const struct listed_snapshot *snapshot_list_find(const struct snapshot_list *list, const struct snapshot_id *id)
{
    for (size_t i = 0; i < list->n; i++) {
        if (snapshot_id_equal(&list->at[i].id, id)) {
            return &list->at[i];
        }
    }
    return NULL;
}

static bool add_number(struct listing *l, uint64_t number)
{
    l->is_incomplete = !numbers_add(l->numbers, number);
    return !l->is_incomplete;
}

/* Adds a snapshot to the list, unless it is the last one there already. Returns the snapshot's place at the end of the
 * list, or NULL. */
static struct listed_snapshot *add_snapshot(struct listing *l, const struct snapshot_id *id)
{
    struct snapshot_list *list = l->snapshots;
    struct listed_snapshot *longer;

    if (list->n == 0 || !snapshot_id_equal(&list->at[list->n - 1].id, id)) {
        longer = realloc(list->at, (list->n + 1) * sizeof *longer);
        if (longer == NULL) {
            l->is_incomplete = true;
            return NULL;
        }
        list->at = longer;
        list->at[list->n++] = (struct listed_snapshot){.id = *id};
    }
    return &list->at[list->n - 1];
}

static bool on_generation(void *ctx, const char *name, uint64_t size)
{
    uint64_t number;

    (void)size;
    return !name_read_cluster(name, &number) || add_number(ctx, number);
}

/* Adds the number of a folder to the list in its place, unless it is there. */
static bool on_folder(void *ctx, const char *name, uint64_t size)
{
    struct listing *l = ctx;
    struct numbers *list = l->numbers;
    uint64_t number;
    size_t place;

    (void)size;
    if (!name_read_cluster(name, &number) || numbers_contain(list, number)) {
        return true;
    }
    place = numbers_up_to(list, number);
    if (!add_number(l, number)) {
        return false;
    }
    memmove(list->at + place + 1, list->at + place, (list->n - 1 - place) * sizeof *list->at);
    list->at[place] = number;
    return true;
}

static bool on_log(void *ctx, const char *name, uint64_t size)
{
    struct listing *l = ctx;
    uint64_t index;

    (void)size;
    return !name_read_log(name, &index) || (index <= l->last && add_number(l, index) && --l->limit != 0);
}

static bool on_snapshot(void *ctx, const char *name, uint64_t size)
{
    struct snapshot_id id;

    (void)size;
    return !name_read_snapshot(name, &id) || add_snapshot(ctx, &id) != NULL;
}

/* Counts a listed piece for its snapshot. The names are sorted, so the pieces of a snapshot come together and in
 * order. */
static bool on_piece(void *ctx, const char *name, uint64_t size)
{
    struct listed_snapshot *snapshot;
    struct snapshot_id id;
    uint64_t piece;

    (void)size;
    if (!name_read_piece(name, &id, &piece)) {
        return true;
    }
    snapshot = add_snapshot(ctx, &id);
    if (snapshot != NULL) {
        snapshot->pieces++;
        snapshot->end = piece + 1;
    }
    return snapshot != NULL;
}

static int list(struct archive *a, const char *folder, const char *after, listed_fn on, struct listing l, struct err *e)
{
    int rv = target_list(a->target, folder, after, on, &l, e);

    return rv == DUST_OK && l.is_incomplete ? out_of_memory(e) : rv;
}

int archive_list_generations(struct archive *a, struct numbers *out, struct err *e)
{
    return list(a, "clusters", "", on_generation, (struct listing){.numbers = out}, e);
}

int archive_list_folders(struct archive *a, struct numbers *out, struct err *e)
{
    struct listing l = {.numbers = out};
    int rv = target_list_folders(a->target, on_folder, &l, e);

    return rv == DUST_OK && l.is_incomplete ? out_of_memory(e) : rv;
}

int archive_list_log(struct archive *a, uint64_t first, uint64_t last, size_t limit, struct numbers *out, struct err *e)
{
    struct name folder = name_in_generation(a->generation.number, "log");
    struct name before = name_of_log(a->generation.number, first - 1);

    return list(a, folder.text, first != 0 ? name_without_folder(&before) : "", on_log,
        (struct listing){.numbers = out, .last = last, .limit = limit}, e);
}

int archive_find_log_start(struct archive *a, uint64_t index, uint64_t *first, struct err *e)
{
    struct numbers found = {.at = NULL};
    int rv = DUST_OK;

    /* A listing cannot go backwards, so it begins earlier and earlier. */
    for (uint64_t window = FIRST_WINDOW; rv == DUST_OK && found.n == 0 && window < index && window <= UINT32_MAX;
         window *= WINDOW_GROWTH) {
        rv = archive_list_log(a, index - window, index, 1, &found, e);
    }
    *first = found.n != 0 ? found.at[0] : 0;
    numbers_free(&found);
    return rv;
}

int archive_list_snapshots(struct archive *a, struct snapshot_list *out, struct err *e)
{
    struct name folder = name_in_generation(a->generation.number, "snapshots");

    return list(a, folder.text, "", on_snapshot, (struct listing){.snapshots = out}, e);
}

int archive_list_pieces(struct archive *a, uint64_t first, struct snapshot_list *out, struct err *e)
{
    struct name folder = name_in_generation(a->generation.number, "pages");
    char after[32];

    snprintf(after, sizeof after, "%020" PRIu64, first);
    return list(a, folder.text, after, on_piece, (struct listing){.snapshots = out}, e);
}
