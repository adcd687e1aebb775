/* state - the file in which a feed tells other threads and processes that it runs, and that it has more. */
#ifndef DUST_TOOLS_CHANGES_FEED_STATE_H
#define DUST_TOOLS_CHANGES_FEED_STATE_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/util/err.h"

#define NO_FEED "this member has no change feed. Start it with `dust serve --changes` or `dust run --changes`"

struct feed_state;

/* For a reader. DUST_NOTFOUND: this member has never had a feed. */
int feed_state_open(const char *first_path, struct feed_state **out, struct err *e);

/* For the feed itself: creates the file if necessary. */
int feed_state_create(const char *first_path, struct feed_state **out, struct err *e);
void feed_state_close(struct feed_state *s);

/* Makes this the member's one running feed, until the state is closed. False: another one runs. */
bool feed_state_claim(struct feed_state *s);

/* Does a feed run, other than the one that has this state? */
bool feed_state_is_running(const struct feed_state *s);

/* A count that feed_state_signal raises. Read it before looking for events, and wait with it if there are none. */
uint32_t feed_state_count(const struct feed_state *s);
void feed_state_wait(const struct feed_state *s, uint32_t count, unsigned ms);
void feed_state_signal(struct feed_state *s);

/* Why the feed cannot go on; NULL if it can. */
void feed_state_set_trouble(struct feed_state *s, const char *text);
bool feed_state_trouble(const struct feed_state *s, char out[ERR_TEXT_MAX]);

/* The last transaction that a webhook of this cluster is known to have delivered; 0: none. It is not flushed, so after a
 * loss of power it may be an earlier one. */
uint64_t feed_state_delivered(const struct feed_state *s, uint32_t cluster);
void feed_state_set_delivered(struct feed_state *s, uint32_t cluster, uint64_t index);

/* The index after which this member was first asked to send to a webhook. If it has none, that becomes `index`. */
uint64_t feed_state_webhook_start(struct feed_state *s, uint32_t cluster, uint64_t index);

/* Stores an earlier such index, which another member has. */
void feed_state_lower_webhook_start(struct feed_state *s, uint32_t cluster, uint64_t index);

/* The index after which the feed owes every transaction of this cluster (beginning.h); 0: none is stored. */
uint64_t feed_state_owed(const struct feed_state *s, uint32_t cluster);
void feed_state_set_owed(struct feed_state *s, uint32_t cluster, uint64_t index);

/* The member's index when the running feed was started; 0: not known. */
uint64_t feed_state_run_start(const struct feed_state *s);
void feed_state_set_run_start(struct feed_state *s, uint64_t index);

#endif
