/* call: functions and tables asked for by another process. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

#include "ext/sql/call.h"
#include "vfs/ipc/link.h"

struct asked {
    struct hosted h;
    uint8_t body[100];
    size_t n;
    struct err e;
    _Atomic bool answered;
};

static void *ask(void *arg)
{
    struct asked *a = arg;

    call_serve(&a->h, a->body, a->n, NULL, &a->e);
    atomic_store(&a->answered, true);
    return NULL;
}

static void test_called_before_the_host_is_one(void **state)
{
    static const char name[] = "dust_wait";
    struct asked a = {.n = 0};
    struct pack k = {.p = a.body, .room = sizeof a.body};
    pthread_t t;

    (void)state;
    pack_uint(&k, CALL_FUNCTION, 1);
    pack_uint(&k, strlen(name), 1);
    pack_bytes(&k, name, strlen(name));
    pack_uint(&k, 2, 1);
    for (int i = 0; i < 2; i++) {
        pack_uint(&k, CELL_INT, 1);
        pack_uint(&k, UINT64_MAX, 8); /* -1, which it refuses */
    }
    assert_false(k.bad);
    a.n = k.n;
    assert_int_equal(pthread_create(&t, NULL, ask, &a), 0);
    usleep(50000);
    assert_false(atomic_load(&a.answered));
    atomic_store(&a.h.node, (struct node *)&a);
    assert_int_equal(pthread_join(t, NULL), 0);
    assert_int_equal(a.e.code, DUST_MISUSE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_called_before_the_host_is_one),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
