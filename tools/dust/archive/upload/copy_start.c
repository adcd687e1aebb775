/* Whoever uses the copies follows the log from their start on, and the rename of a directory must not be applied twice. The
 * member lists only its present names. So the list is taken right after the index, and both are taken again if the log has
 * a rename in between. */
#include "tools/dust/archive/upload/copy_start.h"

#include <poll.h>

#include "tools/dust/archive/format/point.h"
#include "tools/dust/archive/util/buffer.h"
#include "vfs/util/clock.h"
#include "vfs/util/wall_clock.h"

#define LIST_MS 5000U /* for a moment without a rename */
#define PAUSE_MS 5

/* Sets *is_found if the member's log has a rename after the index `after`, up to `last`. */
static int find_rename(
    const struct archiver_options *o, sqlite3 *member, uint64_t after, uint64_t last, bool *is_found, struct err *e)
{
    struct point point = {.at = {.index = after, .is_shared = true}};
    struct buffer records = {.data = NULL};
    int rv = DUST_OK;

    while (rv == DUST_OK && point.at.index < last && !*is_found) {
        size_t len = 0;

        rv = buffer_reserve(&records, LOG_RECORDS_MAX) ? o->api->read_log(member, &point.at, records.data, &len, e)
                                                       : out_of_memory(e);
        if (rv == DUST_OK && len == 0) {
            rv = err_set(e, DUST_AGAIN, "the member has not caught up with its log yet");
        }
        for (size_t offset = 0; rv == DUST_OK && offset < len && point.at.index < last;) {
            struct step step;

            rv = step_read(records.data, len, &offset, 0, &step, e);
            if (rv == DUST_OK) {
                point.at.index = step.record.index;
                *is_found = *is_found || step.kind == ENVELOPE_RENAME;
            }
        }
    }
    buffer_free(&records);
    return rv;
}

/* Takes a start, and lists the member's databases. DUST_AGAIN: the member cannot name a start yet, or the names may be
 * later ones than those at the start. */
static int try_list(const struct archiver_options *o, sqlite3 *member, struct node_version *start,
    struct source_list *list, struct err *e)
{
    bool has_rename = false;
    int rv = o->api->shared_start(member, start, e);

    start->time_us = wall_clock_us();
    if (rv == DUST_OK) {
        rv = source_list_load(o, member, list, e);
    }
    if (rv == DUST_OK) {
        rv = find_rename(o, member, start->index, list->log_end, &has_rename, e);
    }

    /* DUST_NOTFOUND means that the log has been compacted meanwhile. */
    if (has_rename || rv == DUST_NOTFOUND) {
        return err_set(e, DUST_AGAIN, "the member's databases cannot be listed while they are being renamed");
    }
    return rv;
}

/* Fixes the version at which a copy of the member begins, with the names that its databases have at that version. */
int copy_start_take(
    const struct archiver_options *o, sqlite3 **db, struct pinned *pinned, struct source_list *list, struct err *e)
{
    sqlite3 *member;
    uint64_t until;
    int rv = source_open_pinned(o, db, pinned, e);

    /* An open connection means that the member has one database, which needs no list. */
    if (rv != DUST_OK || *db != NULL) {
        return rv;
    }
    rv = source_open(o, &member, e);
    if (rv != DUST_OK) {
        return rv;
    }

    /* The start is taken again on the connection that lists, because an open in between would leave time for a rename. */
    until = clock_ms() + LIST_MS;
    rv = try_list(o, member, &pinned->version, list, e);
    while (rv == DUST_AGAIN && clock_ms() < until) {
        source_list_free(list);
        poll(NULL, 0, PAUSE_MS);
        rv = try_list(o, member, &pinned->version, list, e);
    }
    sqlite3_close(member);
    return rv;
}
