/* combine - commits the one-row inserts of concurrent requests in one transaction.
 *
 * Much of a small transaction's cost is the hand-over of the write lock and its own log entry. So at most two threads
 * insert into a database at a time. Requests that arrive meanwhile wait, and the first of them then inserts for all.
 *
 *   arrives ──there is room──▶ alone
 *      └──▶ waiting ──an insert ends, and it is the first──▶ leading ──▶ committed, alone or lost
 *              ├──the leading request takes it──▶ taken ──▶ the same as the leading request
 *              └──20 ms pass──▶ alone
 *
 * "Alone" means that nothing of it was written, and that it runs like any other request (writer.h).
 *
 * Invariants:
 * - A request is answered only after its transaction has committed.
 * - No request's error touches another: the transaction commits only if each statement has inserted exactly one row,
 *   and has broken no deferred foreign key.
 *
 * Failure cases:
 * - A statement fails or is slow, the write lock is busy, or the commit aborts: all are alone.
 * - The commit's outcome stays unknown: all are lost, and none is run again. */
#ifndef DUST_TOOLS_HTTP_COMBINE_H
#define DUST_TOOLS_HTTP_COMBINE_H

#include "tools/dust/http/core/server.h"
#include "tools/dust/http/sql/body.h"
#include "tools/dust/http/sql/change_counts.h"

enum combined { COMBINED_ALONE, COMBINED_COMMITTED, COMBINED_LOST };

struct insert {
    const struct item *item;     /* one for which sql_inserts_one_row is true */
    bool is_of_stream;           /* of libSQL's protocol. These have other sessions, and so combine among themselves */
    struct change_counts counts; /* a stream's before the insert; and anybody's after it, if it has committed */
    bool has_room;               /* for combine_end */
};

enum combined combine_begin(struct http_database *d, struct insert *insert);

/* Call it once the insert is over, also after it has run alone. */
void combine_end(struct http_database *d, const struct insert *insert);

#endif
