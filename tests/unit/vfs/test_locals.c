/* locals: pages of memory by number, up to the limit. */
#undef NDEBUG
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <string.h>

#include "vfs/store/locals.h"

#define PAGE 16

/* SQLite undoes the transaction, or the statement, only after an error of the disk, or of memory. */
static void full_at_the_limit(void **state)
{
    struct locals *l = locals_new(PAGE, "/tmp/pages");
    uint32_t last = 0, number;
    struct err e;
    int rv;

    (void)state;
    assert_non_null(l);
    while ((rv = locals_take(l, &number, &e)) == DUST_OK) {
        last = number > last ? number : last;
    }
    assert_int_equal(rv, DUST_FULL);
    memset(locals_page(l, last), 0xa5, PAGE);
    locals_give(l, last);
    assert_int_equal(locals_take(l, &number, &e), DUST_OK);
    assert_int_equal(number, last);
    assert_int_equal(locals_take(l, &number, &e), DUST_FULL);
    locals_delete(l);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(full_at_the_limit),
    };

    return cmocka_run_group_tests_name("locals", tests, NULL, NULL);
}
