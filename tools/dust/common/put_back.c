#include "tools/dust/common/put_back.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "raft/identity/member.h"
#include "raft/util/smallfile.h"
#include "vfs/format/lineage.h"
#include "vfs/util/file_tests.h"
#include "vfs/util/tree.h"

#define SERIAL_FILE SYNC_FILE_PREFIX "serial"
#define MARK_PREFIX SYNC_FILE_PREFIX "mark-"
#define MARK_NAME_SIZE 60 /* smallfile_save takes no longer one */
#define NUMBER_SIZE 24

/* Returns 0 if there is no such file. */
static uint64_t read_number(const char *path)
{
    char text[NUMBER_SIZE];

    if (smallfile_read(path, text, sizeof text - 1, &(size_t){0}, NULL) != DUST_OK) {
        return 0;
    }
    return strtoull(text, NULL, 10);
}

/* ---- the marks ---- */

/* Writes the beginning of the names of that member's marks. The serial follows it. */
static const char *mark_prefix(const struct outside_record *record, char out[MARK_NAME_SIZE])
{
    snprintf(out, MARK_NAME_SIZE, MARK_PREFIX "%.8s-%" PRIx64 "-", vid_hex(&record->cluster, (char[VID_HEX_SIZE]){0}),
        record->member);
    return out;
}

/* Is a mark there that is no older than the record? A crash can leave a newer one. */
static bool has_mark(const char *first, const struct outside_record *record)
{
    struct dir_reader d = {.stream = opendir(DATA_DIR(first))};
    char prefix[MARK_NAME_SIZE];
    size_t length = strlen(mark_prefix(record, prefix));
    bool is_found = false;

    while (dir_read(&d, !is_found)) {
        is_found = strncmp(d.name, prefix, length) == 0 && strtoull(d.name + length, NULL, 10) >= record->serial;
    }
    return is_found;
}

/* A mark holds the number of the member's start. */
static int replace_marks(const char *first, const struct outside_record *record, struct err *e)
{
    struct dir_reader d;
    char name[MARK_NAME_SIZE], starts[NUMBER_SIZE];
    size_t length = strlen(mark_prefix(record, name));
    int rv;

    snprintf(name + length, sizeof name - length, "%" PRIu64, record->serial);
    snprintf(starts, sizeof starts, "%" PRIu64 "\n", record->starts);
    rv = smallfile_save(DATA_DIR(first), name, starts, strlen(starts), e);
    if (rv != DUST_OK) {
        return rv;
    }
    d.stream = opendir(DATA_DIR(first));
    while (dir_read(&d, true)) {
        if (strncmp(d.name, MARK_PREFIX, strlen(MARK_PREFIX)) == 0 && strcmp(d.name, name) != 0) {
            (void)unlinkat(dirfd(d.stream), d.name, 0);
        }
    }
    return DUST_OK;
}

/* ---- the serial ---- */

uint64_t put_back_serial(const char *first)
{
    return read_number(DATA_FILE(first, SERIAL_FILE));
}

static bool is_recorded_member(const struct member *self, const struct outside_record *record)
{
    return vid_equal(&self->cluster, &record->cluster) && self->id == record->member;
}

int put_back_raise_serial(const char *first, struct outside_record *record, struct err *e)
{
    char text[NUMBER_SIZE];
    struct member self;
    int rv = member_load(DATA_DIR(first), &self, e);

    if (rv != DUST_OK) {
        return rv;
    }
    if (!is_recorded_member(&self, record) || self.starts < record->starts ||
        put_back_serial(first) != record->serial) {
        return err_set(e, DUST_REFUSED, "%s was replaced while dust was running", DATA_DIR(first));
    }
    snprintf(text, sizeof text, "%" PRIu64 "\n", record->serial + 1);
    rv = smallfile_save(DATA_DIR(first), SERIAL_FILE, text, strlen(text), e);

    /* The file may have been replaced although its folder could not be flushed. */
    record->serial = put_back_serial(first);
    record->starts = self.starts;
    record->identity = pause_identity_of(DATA_DIR(first));
    if (rv == DUST_OK) {
        rv = replace_marks(first, record, e);
    }
    return rv == DUST_OK && record->folder[0] != '\0' ? outside_record_save(first, record, e) : rv;
}

/* ---- judging ---- */

bool put_back_has_copied_files(const char *first)
{
    const char *name = pause_record_exists(first) ? PAUSE_RECORD : LEFT_RECORD;
    struct pause_record record;
    int rv = pause_record_load_from(first, name, &record, NULL);
    bool is_copied = rv == DUST_OK ? pause_record_is_copy(first, name, &record) : put_back_serial(first) != 0;

    pause_record_clear(&record);
    return is_copied;
}

/* After a crash, a copy may have the same serial. It still shows if it has brought new files into the member's own directory. */
static bool is_unpacked_over_crash(const char *first, const struct outside_record *record)
{
    return !record->is_final && record->identity == pause_identity_of(DATA_DIR(first)) &&
           file_exists(DATA_FILE(first, LEFT_RECORD)) && put_back_has_copied_files(first);
}

static bool is_copy(const char *first, const struct member *self, const struct outside_record *record)
{
    uint64_t serial = put_back_serial(first);

    /* Another member may have been made here since, by a command or by a `dust run` that had another folder for its record. */
    if (!is_recorded_member(self, record)) {
        return put_back_has_copied_files(first);
    }
    return self->starts < record->starts || (serial != 0 && serial < record->serial) ||
           is_unpacked_over_crash(first, record);
}

static bool is_related(const struct vid *copied, const struct vid *recorded)
{
    return vid_equal(copied, recorded) || lineage_continues(recorded, copied);
}

enum put_back put_back_judge(const char *first, struct outside_record *record)
{
    struct member self;
    bool has_no_ties;
    int rv;

    if (!outside_record_load(first, record)) {
        return PUT_BACK_NONE;
    }
    has_no_ties = record->peers.others[0] == '\0' && !record->has_archive;
    rv = member_load(DATA_DIR(first), &self, NULL);
    if (rv == DUST_NOTFOUND) {
        return has_no_ties ? PUT_BACK_NONE : PUT_BACK_NO_STATE;
    }
    if (rv != DUST_OK || !is_copy(first, &self, record)) {
        return PUT_BACK_NONE; /* the member's start explains a damaged file */
    }
    if (has_mark(first, record)) {
        return PUT_BACK_OVER;
    }
    return has_no_ties && !is_related(&self.cluster, &record->cluster) ? PUT_BACK_NONE : PUT_BACK_WHOLE;
}

bool put_back_has_one_state(const char *first)
{
    struct dir_reader d = {.stream = opendir(DATA_DIR(first))};
    uint64_t marked_starts = 0;
    unsigned n_marks = 0;
    struct member self;

    while (dir_read(&d, true)) {
        if (strncmp(d.name, MARK_PREFIX, strlen(MARK_PREFIX)) == 0) {
            n_marks++;
            marked_starts = read_number(DATA_FILE(first, d.name));
        }
    }

    /* A copy from a release without marks has an earlier start. */
    return n_marks == 1 && member_load(DATA_DIR(first), &self, NULL) == DUST_OK && self.starts >= marked_starts;
}

bool put_back_is_found(const char *first)
{
    struct outside_record record;
    enum put_back found = put_back_judge(first, &record);

    return found == PUT_BACK_WHOLE || found == PUT_BACK_OVER;
}
