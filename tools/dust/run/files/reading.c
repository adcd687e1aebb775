#include "tools/dust/run/files/reading.h"

#include <assert.h>

#include "tools/dust/run/database_file/flush_request.h"
#include "tools/dust/run/files/watcher.h"
#include "vfs/util/bug.h"

#define STATUS_EVENTS (IN_ATTRIB | CHANGE_BY_LINK)
#define RENAME_EVENTS (IN_MOVE | IN_DELETE)
#define APPEND_EVENTS (IN_MODIFY | IN_CLOSE_WRITE | CHANGE_LISTED | CHANGE_UNSEEN)

static bool has_only(const struct reading_facts *f, uint32_t events)
{
    return (f->mask & ~(events | STATUS_EVENTS)) == 0;
}

/* Decides for a file whose content is recorded under another name. It is left unread only if it has merely been
 * moved. */
static enum reading choose_for_other_name(const struct reading_facts *f)
{
    bool was_renamed = (f->mask & IN_MOVED_TO) != 0 && has_only(f, RENAME_EVENTS) && f->has_one_name;
    bool was_moved_with_directory = f->mask == CHANGE_LISTED && f->has_same_fingerprint;

    if (f->size != f->known_size || !f->has_same_time) {
        return READ_WHOLE;
    }
    return was_renamed || was_moved_with_directory ? READ_NOTHING : READ_WHOLE;
}

/* Returns whether a large file is known to have changed only at its end. */
static bool was_appended_to(const struct reading_facts *f)
{
    bool has_grown = f->size > f->known_size;
    bool is_unchanged = f->size == f->known_size && f->has_same_time; /* a close, or a write that has been read */

    if (f->known_size < LARGE_FILE_BYTES || !has_only(f, APPEND_EVENTS)) {
        return false;
    }
    if (BUG(GROWN) && has_grown) {
        return true;
    }
    return f->is_only_appended_to && (has_grown || is_unchanged);
}

/* Decides from a file's events and its record whether a cut has to read all of it, only its end, or nothing. */
enum reading reading_choose(const struct reading_facts *f)
{
    bool has_same_size = f->size == f->known_size;

    assert(f->mask != 0 && (f->is_known || !f->is_known_by_this_name));
    if (!f->is_known || (f->mask & CHANGE_DUE) != 0) {
        return READ_WHOLE;
    }
    if (!f->is_known_by_this_name) {
        return choose_for_other_name(f);
    }

    /* Only the status has changed. But a new time may come from a write through a hard link that is gone, if one may
     * have been missed. */
    if (has_same_size && has_only(f, 0) && (f->has_same_time || !f->may_have_missed)) {
        return READ_NOTHING;
    }
    /* `touch` opens the file for writing. A close may also end a mapping, but not without the right to read. */
    if (has_same_size && has_only(f, IN_CLOSE_WRITE) && f->was_opened_write_only) {
        return READ_NOTHING_YET;
    }
    return was_appended_to(f) ? READ_END : READ_WHOLE;
}
