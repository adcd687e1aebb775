#include "tools/dust/archive/restore/recorded.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "vfs/file/sqltext.h"
#include "vfs/paths/sync_names.h"

#define CUT_MARK " /* cut */" /* ends SQL text that is not complete (vfs/file/sqltext.c) */

/* Returns the length of the batch mark, or 0 if the text has none. */
static size_t read_batch_mark(const struct entry *first, unsigned *requests)
{
    char text[64], *end;

    snprintf(text, sizeof text, "%.*s", (int)first->sql_len, first->sql);
    if (strncmp(text, BATCH_MARK, strlen(BATCH_MARK)) != 0) {
        return 0;
    }
    *requests = (unsigned)strtoul(text + strlen(BATCH_MARK), &end, 10);
    if (strncmp(end, BATCH_MARK_END, strlen(BATCH_MARK_END)) != 0) {
        return 0;
    }
    return (size_t)(end - text) + strlen(BATCH_MARK_END);
}

unsigned recorded_requests(const struct entry *first)
{
    unsigned requests = 0;

    return read_batch_mark(first, &requests) != 0 && requests > 1 ? requests : 0;
}

/* The first transaction of an added database has neither a time nor SQL. */
static bool has_statements(const struct step *step)
{
    return step->kind == ENVELOPE_CHUNK && step->is_dated;
}

bool recorded_for_files(const struct step *step)
{
    char name[DATABASE_NAME_MAX + 1] = "";

    if (step->name_len != 0 && step->name_len < sizeof name) {
        memcpy(name, step->name, step->name_len);
    }
    return is_file_store(name);
}

bool recorded_nothing(const struct step *step)
{
    unsigned requests;

    return has_statements(step) && step->entry.sql_len == read_batch_mark(&step->entry, &requests);
}

bool recorded_in_part(const struct step *step)
{
    const struct entry *entry = &step->entry;
    size_t n = strlen(CUT_MARK);

    return has_statements(step) && entry->sql_len >= n && memcmp(entry->sql + entry->sql_len - n, CUT_MARK, n) == 0;
}
