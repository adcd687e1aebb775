/* See thread_locals.h. The variables of shared libraries, such as errno, are not copied. */
#include "tests/sim/thread_locals.h"

#include <link.h>
#include <string.h>

#include "tests/sim/world.h"

static struct {
    void *data;
    size_t size;
    struct thread_locals initial;
} block;

/* The first object is the program itself. This runs before any coroutine has changed a variable. */
static int find_block(struct dl_phdr_info *info, size_t size, void *ctx)
{
    (void)size;
    (void)ctx;
    for (int i = 0; i < info->dlpi_phnum; i++) {
        if (info->dlpi_phdr[i].p_type == PT_TLS) {
            block.size = info->dlpi_phdr[i].p_memsz;
        }
    }
    block.data = info->dlpi_tls_data;
    if (block.data == NULL || block.size > THREAD_LOCALS_MAX) {
        stuck("the thread-local variables cannot be found, or take more than %d bytes", THREAD_LOCALS_MAX);
    }
    memcpy(block.initial.bytes, block.data, block.size);
    return 1;
}

void thread_locals_init(struct thread_locals *t)
{
    if (block.data == NULL) {
        dl_iterate_phdr(find_block, NULL);
    }
    *t = block.initial;
}

void thread_locals_swap(struct thread_locals *t)
{
    unsigned char saved[THREAD_LOCALS_MAX];

    memcpy(saved, block.data, block.size);
    memcpy(block.data, t->bytes, block.size);
    memcpy(t->bytes, saved, block.size);
}
