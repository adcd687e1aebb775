/* fingerprint_list - how a `dust run` describes its machine's installation to the other members' doctors. Pure functions.
 *
 * The list is a named value of its start record. Each line has a letter for its kind, a fingerprint of eight characters, and a name.
 * A fingerprint is a part of a hash that is keyed with the cluster's key, so a reader cannot test guesses of a password against it. */
#ifndef DUST_TOOLS_COMMON_FINGERPRINT_LIST_H
#define DUST_TOOLS_COMMON_FINGERPRINT_LIST_H

#include <stdbool.h>
#include <string.h>

#define FINGERPRINTS_VALUE "installation"
#define FINGERPRINTS_SIZE 3072U
#define FINGERPRINT_LENGTH 8

/* These stand for a fingerprint. */
#define FINGERPRINT_MISSING "--------"
#define FINGERPRINT_ANY "********" /* it is not to be compared */

enum fingerprint_kind {
    FINGERPRINT_KEY = 'K',          /* of nothing: two lists can be compared only if this is the same */
    FINGERPRINT_ARCHITECTURE = 'A', /* likewise, for the program */
    FINGERPRINT_COMMAND = 'C',      /* a file is expected on another machine only if this is the same */
    FINGERPRINT_PROGRAM = 'P',
    FINGERPRINT_UNIT = 'U',     /* only its name counts. Without one, there are no variables */
    FINGERPRINT_FILE = 'F',     /* or a whole directory */
    FINGERPRINT_VARIABLE = 'V', /* as the unit has set it when this `dust run` started */
    FINGERPRINT_DETAIL = 'D',   /* a file in such a directory. These come last, as far as there is room */
    FINGERPRINT_CUT = 'X',      /* something other than a detail was left out, for lack of room */
};

/* It points into its list. */
struct fingerprint {
    enum fingerprint_kind kind;
    const char *value, *name;
    int name_length;
};

/* Reads the line at *list, which may be of any origin, and moves on. False at the end. */
static inline bool fingerprint_next(const char **list, struct fingerprint *out)
{
    size_t n = strcspn(*list, "\n");

    if (n < 1 + FINGERPRINT_LENGTH || (*list)[n] == '\0') {
        return false;
    }
    *out = (struct fingerprint){.kind = (*list)[0],
        .value = *list + 1,
        .name = *list + 1 + FINGERPRINT_LENGTH,
        .name_length = (int)(n - 1 - FINGERPRINT_LENGTH)};
    *list += n + 1;
    return true;
}

static inline bool fingerprint_has_name_of(const struct fingerprint *f, const struct fingerprint *other)
{
    return f->name_length == other->name_length && memcmp(f->name, other->name, (size_t)f->name_length) == 0;
}

/* Returns the value of the list's line with the same kind and name as `like`, or NULL. A program's name does not count. */
static inline const char *fingerprint_find(const char *list, const struct fingerprint *like)
{
    for (struct fingerprint f; fingerprint_next(&list, &f);) {
        if (f.kind == like->kind && (fingerprint_has_name_of(&f, like) || f.kind == FINGERPRINT_PROGRAM)) {
            return f.value;
        }
    }
    return NULL;
}

static inline bool fingerprint_is(const char *value, const char *other)
{
    return value != NULL && other != NULL && memcmp(value, other, FINGERPRINT_LENGTH) == 0;
}

#endif
