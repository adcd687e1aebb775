/* archive_flags - the flags that have to do with archives, and their variables. */
#ifndef DUST_TOOLS_ARCHIVE_FLAGS_H
#define DUST_TOOLS_ARCHIVE_FLAGS_H

#include <stdio.h>

#include "tools/archive/core/module.h"
#include "tools/dust/command.h"

struct archive_flag;

struct archive_settings {
    struct archiver_options archiver; /* the targets, the key and the durations */
    bool once, restore_if_empty;

    enum wanted wanted;
    uint64_t value; /* for --index and --at */
    const char *before, *grep;
    uint64_t since_us;
    unsigned generation;
};

/* The subcommand's flag whose name is the first `n` bytes of `name`, or NULL. */
const struct archive_flag *archive_flags_find(const struct command *c, const char *name, size_t n);

/* What its value is called in the help, or NULL if it needs none. */
const char *archive_flags_argument(const struct archive_flag *flag);

/* Takes a value from the command line. It must stay valid. Returns an exit code. */
int archive_flags_set(const struct archive_flag *flag, const char *value);

/* Adds the variables and the defaults, and reads the key. Returns an exit code. */
int archive_flags_finish(const struct command *c, struct archive_settings **out);

/* The name of one such flag on the command line, or NULL. */
const char *archive_flags_any_given(void);

/* Is --once on the command line? */
bool archive_flags_has_once(void);

void archive_flags_help(const struct command *c, FILE *out);

#endif
