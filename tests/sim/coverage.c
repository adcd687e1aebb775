/* See coverage.h. */
#include "tests/sim/coverage.h"

#include <stdio.h>

#include "tests/sim/world.h"

static const char *const names[COVERED_KINDS] = {
    [COVERED_BY_KEY] = "SELECT by key",
    [COVERED_SCAN] = "rows of scans",
    [COVERED_NO_ROW] = "SELECT that found no row",
    [COVERED_OWN_WRITE] = "SELECT of the transaction's own write",
    [COVERED_COPY] = "SELECT after INSERT ... SELECT",
    [COVERED_TEMP] = "SELECT through a temporary table",
    [COVERED_HEADER] = "reads of user_version",
    [COVERED_PAGE_COUNT] = "reads of page_count",
    [COVERED_SCHEMA] = "SELECT from a view that changes",
    [COVERED_OUTSIDE] = "reads outside write transactions with speculative_reads",
    [COVERED_AFTER_ROLLBACK] = "reads after a rollback on an uncommitted version",
    [COVERED_PAST_ROLLBACK] = "reads on the snapshot of a transaction that has rolled back",
    [COVERED_WRITE_IN_SCAN] = "writes in the middle of a scan",
    [COVERED_NO_WAIT] = "default reads that did not wait for an uncommitted version",
    [COVERED_WAIT] = "default reads that waited for one",
    [COVERED_WAIT_IN_SCAN] = "scans that waited after their first row",
    [COVERED_RETURNING] = "RETURNING rows",
    [COVERED_RETURNING_UNCOMMITTED] = "RETURNING rows based on uncommitted data",
    [COVERED_SPECULATIVE_UNCOMMITTED] = "speculative reads of uncommitted data",
    [COVERED_PROVISIONAL_FAILED] = "failed commits after reads of uncommitted data",
    [COVERED_ONLY_READ_COMMIT] = "commits that only read, and read uncommitted data",
    [COVERED_ONLY_READ_FAILED] = "such commits that failed",
    [COVERED_DEFERRED] = "deferred read-then-write transactions",
    [COVERED_IMMEDIATE] = "the same with transactions=immediate",
    [COVERED_IMMEDIATE_CALM] = "of those, before the first fault",
    [COVERED_FOREIGN_STAGED] = "transactions of another member that the leader staged",
    [COVERED_GRANT] = "grants of the named lock",
    [COVERED_HOLDERS_WRITE] = "commits of its holder",
    [COVERED_FENCED] = "commits of a former holder that were refused",
    [COVERED_ADDED_WRITE] = "commits to an added database",
    [COVERED_WAKE] = "times that one woke up",
    [COVERED_IMPORT] = "files to import",
    [COVERED_CONFLICT] = "files that were in the way",
    [COVERED_DROP] = "drops",
    [COVERED_NAME_REUSED] = "names that were used again",
    [COVERED_RENAME] = "renames of a database",
    [COVERED_DIRECTORY_RENAME] = "renames of a directory",
    [COVERED_REPLACEMENT] = "replacements of a database's content",
    [COVERED_LEASED] = "default reads under a read lease",
    [COVERED_UNLEASED] = "default reads without one",
    [COVERED_CONSTRAINT] = "constraint errors",
    [COVERED_UNCHANGED] = "writes that changed nothing",
    [COVERED_ANSWER_REPLACED] = "such answers that were replaced by an error",
    [COVERED_CALM_READ] = "default reads before the first fault",
    [COVERED_CALM_LEASED] = "of those, with a lease",
    [COVERED_FREEZE] = "pauses that stopped a clock",
};

void cover(enum covered kind, bool happened)
{
    tally()->covered[kind] += happened;
}

void coverage_print(const uint64_t counts[COVERED_KINDS])
{
    for (int i = 0; i < COVERED_KINDS; i++) {
        printf("# %10llu %s\n", (unsigned long long)counts[i], names[i]);
    }
}

bool coverage_complete(const uint64_t counts[COVERED_KINDS])
{
    for (int i = 0; i < COVERED_KINDS; i++) {
        if (counts[i] == 0) {
            return false;
        }
    }
    return true;
}
