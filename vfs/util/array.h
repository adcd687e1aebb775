/* array - arrays on the heap that grow. The macros evaluate their arguments more than once. Any thread. */
#ifndef DUST_VFS_UTIL_ARRAY_H
#define DUST_VFS_UTIL_ARRAY_H

#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

/* `variable` is the address of the pointer to the array, which may have any type. */
static inline bool array_reallocate(void *variable, size_t bytes)
{
    void *array;

    memcpy((void *)&array, variable, sizeof array);
    array = realloc(array, bytes);
    if (array != NULL) {
        memcpy(variable, (void *)&array, sizeof array);
    }
    return array != NULL;
}

/* Gives the array room for `wanted` items, and sets `room`. False: out of memory, and neither has changed. */
#define ARRAY_RESIZE(array, room, wanted)                                                                              \
    (array_reallocate((void *)&(array), (wanted) * sizeof *(array)) && ((room) = (wanted), true))

/* Makes room for an item behind the first n: for `first` items at first, and then twice as many whenever it is full. */
#define ARRAY_MAKE_ROOM(array, n, room, first)                                                                         \
    ((n) < (room) || ARRAY_RESIZE(array, room, (room) == 0 ? (first) : 2 * (room)))

#endif
