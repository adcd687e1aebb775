/* member - what a data request asks its member about the cluster. None of it needs a read transaction. */
#ifndef DUST_TOOLS_HTTP_MEMBER_H
#define DUST_TOOLS_HTTP_MEMBER_H

#include "tools/dust/http/sql/session.h"

#define NO_LEADER "leader not found"
#define NOT_READY "store not ready"
#define TRANSACTION_ID_MAX 40

/* How long dust itself waits for an election. */
#define ELECTION_WAIT_MS 5000u

/* Is a leader known? If not, the caller must give up. */
bool member_has_leader(struct server *server, struct session *s);

/* True if another request has just given up for lack of a leader, and there is still none. There is then no point in
 * waiting for an election. Ordinarily it costs nothing. */
bool member_lost_leader(struct server *server, struct session *s);

/* Waits for a leader for about the time of an election. */
bool member_await_leader(struct server *server);

bool member_leads(struct session *s);

/* Does this member take the other one, with this id, for down? */
bool member_is_down(struct server *server, uint64_t id);

/* The log index that it has applied, or 0. */
uint64_t member_index(struct session *s);

enum outcome { OUTCOME_COMMITTED, OUTCOME_ABORTED, OUTCOME_PENDING, OUTCOME_UNKNOWN };

/* The id of the session's last transaction with an unknown outcome, or "". Returns false if it cannot be read. */
bool member_unknown_id(struct session *s, char id[TRANSACTION_ID_MAX]);

/* What has become of that transaction. It can take some seconds. */
enum outcome member_outcome(struct session *s);

#endif
