/* feed_status - a change feed or a webhook publishes how it is in an auxiliary start record (raft/identity/start_file.h), from
 * which dust_feeds is made. Neither the data nor the delivery depends on it. One thread.
 *
 * Failure cases
 *   - The process is killed, or hangs for ten seconds: its record counts as stopped.
 *   - Two processes of a member have a webhook, and the idle one has the record: the one that sends keeps a second. */
#ifndef DUST_TOOLS_CHANGES_FEED_FEED_STATUS_H
#define DUST_TOOLS_CHANGES_FEED_FEED_STATUS_H

#include "raft/identity/start_file.h"
#include "raft/identity/start_values.h"

/* As the columns of dust_feeds. 0 and NULL stand for none. */
struct feed_report {
    const char *kind, *state, *problem;
    uint32_t lag_s, loss_age_s, http_status;
};

/* It begins as zeros. */
struct feed_status {
    struct start_file file, second_file;
    char values[START_VALUES_SIZE];
};

/* `first` is the member's first database. Call it about twice a second. */
void feed_status_publish(struct feed_status *s, const char *first, struct feed_report report);
void feed_status_withdraw(struct feed_status *s);

#endif
