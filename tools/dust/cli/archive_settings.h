/* archive_settings - the values of the flags that have to do with archives. */
#ifndef DUST_TOOLS_DUST_ARCHIVE_SETTINGS_H
#define DUST_TOOLS_DUST_ARCHIVE_SETTINGS_H

#include "tools/dust/archive/core/module.h"
#include "tools/dust/cli/command.h"

struct archive_settings {
    struct archiver_options archiver; /* the targets, the key and the durations */
    const char *key_path;
    bool once, restore_if_empty;

    enum wanted wanted;
    uint64_t value; /* for --index and --at */
    const char *before;
    uint64_t generation;

    const char *since;      /* as it was typed, or NULL */
    enum wanted since_kind; /* WANTED_INDEX or WANTED_TIME */
    uint64_t since_value;

    const char *file;
    struct selection databases, tables, texts;
    bool prints_rows, prints_json, prints_sql, applies, all_requests;
};

/* Reads the flags, their variables and the key, at the first call. The result lives as long as the process. Returns an exit code. */
int archive_settings_read(const struct request *r, struct archive_settings **out);

#endif
