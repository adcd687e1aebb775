/* id_list - numbers as text, separated by commas: "4,17". No state; any thread. */
#ifndef DUST_VFS_UTIL_ID_LIST_H
#define DUST_VFS_UTIL_ID_LIST_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The room that each number needs. */
#define ID_LIST_ITEM_MAX 21

static inline void id_list_add(char *list, size_t size, uint64_t id)
{
    size_t used = strlen(list);

    snprintf(list + used, size - used, "%s%llu", used != 0 ? "," : "", (unsigned long long)id);
}

/* `list` may be NULL. */
static inline bool id_list_has(const char *list, uint64_t id)
{
    char *end;

    for (const char *at = list; at != NULL && *at != '\0'; at = *end == ',' ? end + 1 : NULL) {
        if (strtoull(at, &end, 10) == id) {
            return true;
        }
    }
    return false;
}

#endif
