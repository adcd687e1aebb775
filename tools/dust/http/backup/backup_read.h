/* backup_read - the read transaction with which a backup begins. A load uses one to learn that there is a leader. */
#ifndef DUST_TOOLS_HTTP_BACKUP_READ_H
#define DUST_TOOLS_HTTP_BACKUP_READ_H

#include "tools/dust/http/sql/session.h"

/* Returns a session whose read transaction has begun, and which has no time limit. It waits a few seconds for a leader,
 * if the level needs one, and no longer than the request's `timeout`. Returns NULL after a reply. */
struct session *backup_read_begin(struct http_request *r, enum level level);

#endif
