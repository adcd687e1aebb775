/* raft/label: the file `database` of an added database. If bit 0 of the first byte is set, the rest gets the right
 * checksum. A label that is read has the fields of the format and safe names, and a changed byte in it is noticed. */
#include "raft/identity/label.h"
#include "tests/fuzz/fuzz.h"
#include "vfs/format/page_sum.h"

#define NAMES 104
#define SUM 8

static bool is_name_at(const char name[DATABASE_NAME_MAX + 1], const uint8_t *bytes, size_t len)
{
    return len <= DATABASE_NAME_MAX && strnlen(name, DATABASE_NAME_MAX + 1) == len && memcmp(name, bytes, len) == 0;
}

static void check_label(const struct label *l, const uint8_t *file, size_t len)
{
    size_t name_len = le_get(file + 12, 2), first_len = le_get(file + 14, 2);

    check(memcmp(file, "dustbase\1\0\0\0", 12) == 0 && len == NAMES + name_len + first_len + SUM);
    check(memcmp(l->cluster.b, file + 16, 16) == 0 && l->id == le_get(file + 32, 8));
    check(memcmp(l->note.version.b, file + 40, 16) == 0 && l->note.index == le_get(file + 56, 8));
    check(memcmp(l->note.prior_version.b, file + 64, 16) == 0 && l->note.prior_index == le_get(file + 80, 8));
    check(memcmp(l->imported.b, file + 88, 16) == 0);
    check(is_name_at(l->name, file + NAMES, name_len) && is_name_at(l->first, file + NAMES + name_len, first_len));
    check(database_name_check(l->name, name_len, NULL) == DUST_OK);
    check(database_name_check_path(l->first, first_len, NULL) == DUST_OK);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    unsigned first = (unsigned)input_number(&in, 1);
    uint8_t *file = exact_copy(in.p, in.left);
    size_t len = in.left;
    struct label l;
    int rv;

    if ((first & 1) != 0 && len >= SUM) {
        le_put(file + len - SUM, page_sum(file, len - SUM), SUM);
    }
    memset(&l, 0x5a, sizeof l);
    rv = label_decode(file, len, &l);
    if (rv == DUST_OK) {
        check(len > NAMES);
        check_label(&l, file, len);
        file[page_sum(file, len) % len] ^= (uint8_t)(1U << (first >> 5));
        check(label_decode(file, len, &l) == DUST_CORRUPT);
    } else {
        check(rv == DUST_VERSION ? le_get(file + 8, 4) != 1 : rv == DUST_CORRUPT);
        check(all_are(&l, 0x5a, sizeof l));
    }
    free(file);
    return 0;
}
