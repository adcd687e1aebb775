/* backup - GET /db/backup: one version of the database, as a SQLite file or as SQL text.
 *
 *   begin a read transaction ──▶ reply with 200 ──▶ read as fast as the client takes it ──▶ end the transaction
 *
 * The transaction blocks no writer, but the member keeps the old versions of changed pages until it ends. With `vacuum`
 * the copy is made first, in a file without a name.
 *
 * Failure cases
 * - There is no leader: 503, unless the request has `noleader`.
 * - A read fails after the reply has begun: the cause is logged, and the client sees an incomplete body.
 * - The client goes away or stays idle: the transaction ends with the connection. */
#ifndef DUST_TOOLS_HTTP_BACKUP_H
#define DUST_TOOLS_HTTP_BACKUP_H

#include "tools/dust/http/core/request.h"

handler_fn backup_get;

#endif
