/* load_file - replaces the database by an uploaded SQLite file, on all members, in one transaction.
 *
 *   uploaded ──check, without a lock──▶ sound ──copy, under the write lock──▶ committed
 *
 * Failure cases. The database stays as it was in all but the last:
 * - The file is truncated or corrupt, has a schema that this SQLite cannot parse, or has another text encoding than the
 *   database: 400.
 * - The write lock cannot be had within `timeout`, or the leader is lost during the copy: 503.
 * - The client goes away, or the server stops, before the commit begins.
 * - The commit times out: the reply says that it may still be applied. */
#ifndef DUST_TOOLS_HTTP_LOAD_FILE_H
#define DUST_TOOLS_HTTP_LOAD_FILE_H

#include "tools/dust/http/core/request.h"

/* The body must be in its file. Returns false after a reply, which has the status `otherwise` if none above fits. */
bool load_file(struct http_request *r, unsigned otherwise);

#endif
