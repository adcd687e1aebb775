/* Whoever uses the copies follows the log from their start on, and the rename of a directory must not be applied twice. The
 * member lists only its present names. So the list is taken right after the index, and both are taken again if the log has
 * a rename in between. */
#include "tools/archive/upload/copy_start.h"

#include "tools/archive/format/point.h"
#include "tools/archive/util/buffer.h"

#define ATTEMPTS 20

/* Sets *is_found if the member's log has a rename between the index `after` and its head. */
static int find_rename(const struct archiver_options *o, sqlite3 *member, uint64_t after, bool *is_found, struct err *e)
{
    struct point point = {.at = {.index = after, .is_shared = true}};
    struct buffer records = {.data = NULL};
    struct node_version head;
    int rv = o->api->head(member, &head, e);

    while (rv == DUST_OK && point.at.index < head.index && !*is_found) {
        size_t len = 0;

        rv = buffer_reserve(&records, LOG_RECORDS_MAX) ? o->api->read_log(member, &point.at, records.data, &len, e)
                                                       : out_of_memory(e);
        if (rv == DUST_OK && len == 0) {
            rv = err_set(e, DUST_AGAIN, "the member has not caught up with its log yet");
        }
        for (size_t offset = 0; rv == DUST_OK && offset < len;) {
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

/* Lists the member's databases. Sets *is_outdated if their names may be later ones than those at `index`. */
static int list_after(
    const struct archiver_options *o, uint64_t index, struct source_list *list, bool *is_outdated, struct err *e)
{
    sqlite3 *member;
    int rv = source_open(o, &member, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = source_list_load(o, member, list, e);
    if (rv == DUST_OK) {
        rv = find_rename(o, member, index, is_outdated, e);
    }
    sqlite3_close(member);
    *is_outdated = *is_outdated || rv == DUST_NOTFOUND; /* the log has been compacted meanwhile */
    return rv;
}

/* Fixes the version at which a copy of the member begins, with the names that its databases have at that version. */
int copy_start_take(
    const struct archiver_options *o, sqlite3 **db, struct pinned *pinned, struct source_list *list, struct err *e)
{
    for (unsigned i = 0; i < ATTEMPTS; i++) {
        bool is_outdated = false;
        int rv = source_open_pinned(o, db, pinned, e);

        /* An open connection means that the member has one database, which needs no list. */
        if (rv != DUST_OK || *db != NULL) {
            return rv;
        }
        rv = list_after(o, pinned->version.index, list, &is_outdated, e);
        if (!is_outdated) {
            return rv;
        }
        source_list_free(list);
    }
    return err_set(e, DUST_AGAIN, "the member's databases cannot be listed while they are being renamed");
}
