/* off_stack - local variables that are too large for an application's stack, to which dust may add only 16 KB.
 *
 * OFF_STACK(type, name, count) declares `type *name`, which points to `count` zeroed elements until the end of the block.
 * They are on the heap. Without memory they are on the stack after all, so the declaration cannot fail; that is also why
 * it must not stand in a loop. It costs an allocation: a path that runs for each page keeps a buffer instead. Any thread. */
#ifndef DUST_VFS_UTIL_OFF_STACK_H
#define DUST_VFS_UTIL_OFF_STACK_H

#include <alloca.h>
#include <string.h>

void *off_stack_take(size_t bytes);
void off_stack_give(void **taken);

// NOLINTBEGIN(bugprone-macro-parentheses): a type and a declarator cannot be in parentheses
#define OFF_STACK(type, name, count)                                                                                   \
    __attribute__((cleanup(off_stack_give))) void *name##_heap = off_stack_take(sizeof(type[count]));                  \
    type *const name = memset(name##_heap != NULL ? name##_heap : alloca(sizeof(type[count])), 0, sizeof(type[count]))
// NOLINTEND(bugprone-macro-parentheses)

#endif
