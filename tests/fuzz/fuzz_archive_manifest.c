/* tools/dust/archive/format/manifest: the list of the databases in a snapshot. What is accepted has only names that are safe
 * as paths, and is encoded to the same bytes. */
#include "tests/fuzz/fuzz.h"
#include "tools/dust/archive/format/manifest.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buffer body = {exact_copy(data, size), size, size}, again = {.data = NULL};
    struct manifest m = {.copies = NULL};
    struct err e;
    int rv = manifest_decode(&body, &m, &e);

    check(rv == DUST_OK || rv == DUST_CORRUPT);
    if (rv == DUST_OK) {
        for (const struct copy *c = m.copies; c < m.copies + m.n; c++) {
            check(manifest_find(&m, c->database) == c);
            check(database_name_check_path(c->name, strlen(c->name), NULL) == DUST_OK);
        }
        check(m.copies[0].database == 0 && copy_pieces(m.copies) != 0);
        check(manifest_encode(&m, &again) && again.len == size && memcmp(again.data, data, size) == 0);
    }
    manifest_free(&m);
    buffer_free(&again);
    free(body.data);
    return 0;
}
