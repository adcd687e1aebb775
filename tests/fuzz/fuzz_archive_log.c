/* tools/dust/archive/core/walk, point, ledger and image: the body of a log object is checked and applied. The input is a byte of
 * flags and the records.
 *
 *     1  each entry's checksum is put right first
 *     2  and so is the id of each transaction of one chunk, and the parent of the next
 *     4  the walk begins one record into the object */
#include <sys/mman.h>
#include <unistd.h>

#include "tests/fuzz/fuzz.h"
#include "tools/dust/archive/core/ledger.h"
#include "tools/dust/archive/core/walk.h"
#include "tools/dust/archive/restore/image.h"
#include "vfs/format/entry_impl.h"

#define PAGE_SIZE 512u
#define PAGES_MAX 100000u

static void put_right(struct buffer *body, bool with_ids)
{
    struct vid head = {{0}};
    struct log_record r;

    for (size_t at = 0; log_record_get(body->data, body->len, &at, &r) && r.len >= HEAD_SIZE + CHECKSUM_SIZE;) {
        uint8_t *p = body->data + at - r.len, hash[ENTRY_HASH_SIZE];
        uint32_t used = get32(p + OFF_USED);

        if (with_ids && used >= HEAD_SIZE && used <= r.len && p[OFF_PAGE_SIZE] < 32) {
            memcpy(p + OFF_PARENT, head.b, sizeof head.b);
            entry_id_begin(hash, &head, get64(p + OFF_ORIGIN), get64(p + OFF_ORIGIN_SEQ), 1U << p[OFF_PAGE_SIZE],
                get32(p + OFF_N_PAGES), get32(p + OFF_SQL_LEN));
            entry_id_add(hash, p + HEAD_SIZE, used - HEAD_SIZE);
            entry_id_end(hash, &head);
            memcpy(p + OFF_ID, head.b, sizeof head.b);
        }
        entry_checksum(p, r.len, p + r.len - CHECKSUM_SIZE);
    }
}

/* Gives the object the header that its writer would, and returns the point after the first record. */
static struct point describe(struct fetched *object)
{
    struct header *h = &object->header;
    struct point second = h->from;
    struct step step;

    for (size_t at = 0, n = 0; step_read(object->body.data, object->body.len, &at, 1, &step, NULL) == DUST_OK; n++) {
        struct point before;

        if (n == 0) {
            h->from.at =
                (struct log_cursor){0, step.entry.parent, step.entry.part, step.record.transaction_index, false};
            h->from.at = step.is_shared ? (struct log_cursor){.index = 0} : h->from.at;
            second = h->to = h->from;
        }
        before = h->to;
        if (!point_advance(&h->to, &step)) {
            check(point_equal(&before, &h->to));
            break;
        }
        check(h->to.at.index > before.at.index && h->to.newest_time_us >= before.newest_time_us);
        second = n == 0 ? h->to : second;
    }
    return second;
}

static struct ledger ledger;

static int follow(const struct step *step, struct err *e)
{
    struct account *a;
    enum effect effect;
    int rv = ledger_follow(&ledger, step, &effect, &a, e);

    if (rv == DUST_OK && effect != EFFECT_NONE && effect != EFFECT_RENAME) {
        check(a == ledger_find(&ledger, step->database));
        check(a->name[0] == '\0' || step_name_is_valid(a->id, a->name, strlen(a->name)));
        check(effect != EFFECT_COMMIT || vid_equal(&a->head, &step->entry.id));
    }
    return rv;
}

static int apply(struct walk *w, const struct step *step, struct err *e)
{
    check(step->record.index > w->point.at.index);
    if (step->is_shared) {
        return follow(step, e);
    }
    check(vid_equal(&step->entry.parent, &w->point.at.head));
    return step->entry.n_pages_after <= PAGES_MAX ? image_apply(w->ctx, &step->entry, e) : DUST_OK;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct new_file file = {.path = "memory"};
    static struct image image;
    struct input in = {data, size};
    unsigned flags = (unsigned)input_number(&in, 1);
    struct fetched object = {.name = {"object"},
        .header = {.kind = OBJECT_LOG, .written_us = 1},
        .body = {exact_copy(in.p, in.left), in.left, in.left}};
    struct archive archive = {.generation = {.number = 1}};
    struct walk walk = {.archive = &archive, .ctx = &image, .on_step = apply, .has_point = (flags & 4) != 0};
    struct err e;
    int rv;

    if (image.file == NULL) {
        file.fd = memfd_create("image", MFD_CLOEXEC);
        check(file.fd >= 0 && image_init(&image, &file, PAGE_SIZE, 0, NULL) == DUST_OK);
        image.n_slots = 4; /* so that pages are evicted */
    }
    if ((flags & 3) != 0) {
        put_right(&object.body, (flags & 2) != 0);
    }
    walk.point = describe(&object);
    rv = walk_object(&walk, &object, &e);
    check(rv == DUST_OK ? point_equal(&walk.point, &object.header.to) : rv == DUST_CORRUPT || rv == DUST_VERSION);
    rv = image_finish(&image, &e);
    check((rv == DUST_OK || rv == DUST_CORRUPT) && ftruncate(file.fd, 0) == 0);
    image.n_pages = 0;
    ledger_free(&ledger);
    free(object.body.data);
    return 0;
}
