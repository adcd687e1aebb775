/* notices - what the webhook writes to the log, without repeating itself. No line has more of the URL than its origin. */
#ifndef DUST_TOOLS_CHANGES_WEBHOOK_NOTICES_H
#define DUST_TOOLS_CHANGES_WEBHOOK_NOTICES_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/util/err.h"

/* Begins as zeros but for the first two fields. One thread. */
struct notices {
    const char *origin;
    void (*log)(const char *line);

    bool has_failed, is_behind; /* that was logged, and its end was not */
    uint64_t failed_ms, behind_ms;
    uint64_t gap_after, omitted_ms, split_ms;
    int waiting_code;
    uint64_t waiting_ms;
    bool has_told_waiting;
};

/* The outcome of an attempt to become the sender. A failure that lasts is logged. */
void notice_election(struct notices *n, int rv, const struct err *e);

void notice_sending(struct notices *n, uint64_t after);
void notice_resigning(struct notices *n, const char *why);
void notice_lacking(struct notices *n);
void notice_failure(struct notices *n, uint64_t after, const struct err *e);
void notice_delivery(struct notices *n);
void notice_gap(struct notices *n, uint64_t after, uint64_t end);
void notice_beginning(struct notices *n, bool is_restored);
void notice_split(struct notices *n, uint64_t index, uint64_t limit);
void notice_omitted_row(struct notices *n, uint64_t index, uint64_t size);

/* `time_us` is the commit of the oldest transaction that waits; 0 if none does. */
void notice_backlog(struct notices *n, uint64_t after, uint64_t time_us);

#endif
