/* similar - how far a name that someone has typed is from a known one. A pure function. */
#ifndef DUST_VFS_SIMILAR_H
#define DUST_VFS_SIMILAR_H

#include <string.h>
#include <strings.h>

#define SIMILAR_NAME_MAX 128 /* the rest of a longer known name is ignored */

/* The Levenshtein distance, in any letter case. */
static inline size_t similar_edits(const char *name, const char *known)
{
    size_t row[SIMILAR_NAME_MAX + 1], length = strlen(known);
    size_t n = length < SIMILAR_NAME_MAX ? length : SIMILAR_NAME_MAX;

    for (size_t j = 0; j <= n; j++) {
        row[j] = j;
    }
    for (; *name != '\0'; name++) {
        size_t diagonal = row[0]++;

        for (size_t j = 1; j <= n; j++) {
            size_t replaced = diagonal + (strncasecmp(name, &known[j - 1], 1) != 0);
            size_t moved = 1 + (row[j] < row[j - 1] ? row[j] : row[j - 1]);

            diagonal = row[j];
            row[j] = replaced < moved ? replaced : moved;
        }
    }
    return row[n];
}

#endif
