/* config_checks - what the targets for the file of flags and for the invitation share. */
#ifndef DUST_TESTS_FUZZ_CONFIG_CHECKS_H
#define DUST_TESTS_FUZZ_CONFIG_CHECKS_H

#include "tests/fuzz/fuzz.h"
#include "tools/dust/cli/config_file.h"

/* A missing name or value counts as an empty one, as it does for config_get(). */
static inline bool is_same_text(const char *a, const char *b)
{
    return strcmp(a != NULL ? a : "", b != NULL ? b : "") == 0;
}

static inline void check_same_config(const struct config *a, const struct config *b)
{
    check(a->n == b->n);
    for (unsigned i = 0; i < a->n; i++) {
        check(is_same_text(a->lines[i].name, b->lines[i].name));
        check(is_same_text(a->lines[i].value, b->lines[i].value));
    }
}

#endif
