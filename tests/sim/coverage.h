/* coverage - counts the kinds of reads and transactions that clients have run. `--ci` needs each at least once. */
#ifndef DUST_SIM_COVERAGE_H
#define DUST_SIM_COVERAGE_H

#include <stdbool.h>
#include <stdint.h>

enum covered {
    COVERED_BY_KEY,
    COVERED_SCAN,
    COVERED_NO_ROW,
    COVERED_OWN_WRITE,
    COVERED_COPY,
    COVERED_TEMP,
    COVERED_HEADER,
    COVERED_PAGE_COUNT,
    COVERED_SCHEMA,
    COVERED_OUTSIDE,
    COVERED_AFTER_ROLLBACK,
    COVERED_PAST_ROLLBACK,
    COVERED_WRITE_IN_SCAN,
    COVERED_NO_WAIT,
    COVERED_WAIT,
    COVERED_WAIT_IN_SCAN,
    COVERED_RETURNING,
    COVERED_RETURNING_UNCOMMITTED,
    COVERED_SPECULATIVE_UNCOMMITTED,
    COVERED_PROVISIONAL_FAILED,
    COVERED_ONLY_READ_COMMIT,
    COVERED_ONLY_READ_FAILED,
    COVERED_DEFERRED,
    COVERED_IMMEDIATE,
    COVERED_IMMEDIATE_CALM,
    COVERED_GRANT,
    COVERED_HOLDERS_WRITE,
    COVERED_FENCED,
    COVERED_ADDED_WRITE,
    COVERED_WAKE,
    COVERED_IMPORT,
    COVERED_CONFLICT,
    COVERED_DROP,
    COVERED_NAME_REUSED,
    COVERED_KINDS
};

void cover(enum covered kind, bool happened);
void coverage_print(const uint64_t counts[COVERED_KINDS]);
bool coverage_complete(const uint64_t counts[COVERED_KINDS]);

#endif
