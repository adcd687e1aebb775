#include "vfs/util/off_stack.h"

#include <errno.h>
#include <stdlib.h>

/* Both leave errno alone, as a local variable does. */

void *off_stack_take(size_t bytes)
{
    int saved = errno;
    void *taken = malloc(bytes);

    errno = saved;
    return taken;
}

void off_stack_give(void **taken)
{
    int saved = errno;

    free(*taken);
    errno = saved;
}
