#include "tools/dust/common/sync_status.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/identity/start_values.h"
#include "vfs/util/clock.h"

/* The members of struct sync_status that are published under their own names. */
#define NUMBERS(X) X(is_holder) X(wait) X(n_files) X(bytes) X(behind_since_ms)
#define TEXTS(X) X(problem) X(costliest) X(set_aside)

#define SET_NUMBER(name) start_values_set_number(values, #name, (long long)status->name);
#define SET_TEXT(name) start_values_set(values, #name, status->name);
#define GET_NUMBER(name) status.name = (typeof(status.name))start_number(record.field[START_STATUS], #name);
#define GET_TEXT(name) start_value(record.field[START_STATUS], #name, status.name, sizeof status.name);

void sync_status_write(struct start_file *file, const char *first, const struct sync_status *status)
{
    char values[START_VALUES_SIZE] = "";
    const struct start_record record = {{[START_KIND] = START_SYNC,
        [START_NAME] = status->lock,
        [START_FILES] = status->directories,
        [START_STATUS] = values}};

    NUMBERS(SET_NUMBER)
    TEXTS(SET_TEXT)
    (void)start_file_write(file, DATA_DIR(first), &record);
}

/* Calls `visit` with the status of each running `dust run --files` of this member. */
void sync_status_visit(const char *first, void (*visit)(void *ctx, const struct sync_status *status), void *ctx)
{
    struct start_records *records = malloc(sizeof *records);
    struct start_record record;
    struct sync_status status;

    if (records == NULL) {
        return;
    }
    start_records_load_auxiliary(DATA_DIR(first), records);
    for (size_t offset = 0; start_records_next(records, &offset, &record);) {
        if (start_record_has(&record, START_KIND, START_SYNC) && start_record_has(&record, START_STATE, START_ALIVE)) {
            snprintf(status.lock, sizeof status.lock, "%s", record.field[START_NAME]);
            snprintf(status.directories, sizeof status.directories, "%s", record.field[START_FILES]);
            NUMBERS(GET_NUMBER)
            TEXTS(GET_TEXT)
            visit(ctx, &status);
        }
    }
    free(records);
}

static void add_to_summary(void *ctx, const struct sync_status *status)
{
    struct sync_summary *sum = ctx;
    long long lag_ms = (long long)(clock_ms() - status->behind_since_ms);
    size_t n = strlen(sum->directories);

    sum->n_locks++;
    sum->n_files += (long long)status->n_files;
    sum->bytes += (long long)status->bytes;
    if (status->behind_since_ms != 0 && lag_ms > sum->lag_ms) {
        sum->lag_ms = lag_ms;
    }
    snprintf(sum->directories + n, sizeof sum->directories - n, "%s", status->directories);
}

struct sync_summary sync_status_sum(const char *first)
{
    struct sync_summary sum = {.n_locks = 0};

    sync_status_visit(first, add_to_summary, &sum);
    return sum;
}
