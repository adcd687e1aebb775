/* The record is the file `last-stop` in the member's data directory. It is an array of entries in the order of their ids, each with 8
 * bytes of id, little-endian, and 16 of version. The file `spent-log` has the number of a start, in decimal. The member counts each start
 * durably before it commits anything, so that file is void from the next start on. */
#include "raft/databases/last_stop.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/databases/seen_logs.h"
#include "raft/databases/vacated.h"
#include "raft/libraft/inside.h"
#include "raft/replication/catalog.h"
#include "raft/util/smallfile.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/util/bytes.h"

#define CALL_MS 1000U
#define NUMBER_SIZE 16

struct stop_entry {
    uint8_t id[8];
    struct vid version;
};

/* Looks the id up in the record by binary search. Returns all zeros if it has no entry. */
static struct vid find(int fd, uint64_t id)
{
    const off_t size = sizeof(struct stop_entry);
    struct stop_entry entry;
    struct stat st;
    off_t low = 0, high = fstat(fd, &st) == 0 ? st.st_size / size : 0;

    while (low < high) {
        off_t middle = low + (high - low) / 2;

        if (pread(fd, &entry, sizeof entry, middle * size) != size) {
            break;
        }
        if (get64(entry.id) == id) {
            return entry.version;
        }
        if (get64(entry.id) < id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return (struct vid){{0}};
}

struct vid last_stop_version(const char *first, uint64_t id)
{
    int fd = ownership_open(DATA_FILE(first, DATA_LAST_STOP), O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    struct vid version = {{0}};

    if (fd >= 0) {
        version = find(fd, id);
        close(fd);
    }
    return version;
}

static bool has_head_in_file(const struct catalog_row *row)
{
    return row_has_content(row) && !row->has_stand_in && vid_equal(&row->saved, &row->listing.head);
}

/* Answers with an entry for each database. Its version is all zeros unless its own file has the head. */
static void list_run(struct node *n, struct job *job)
{
    struct stop_entry *entries = calloc(catalog_size(n) + 1, sizeof *entries);

    for (unsigned i = 0; entries != NULL && i < catalog_size(n); i++) {
        const struct catalog_row *row = catalog_at(n, i);

        put64(entries[i].id, row->listing.id);
        if (has_head_in_file(row)) {
            entries[i].version = row->saved;
        }
    }
    call_answer((struct call *)job, entries != NULL ? DUST_OK : DUST_NOMEM, NULL, catalog_size(n), entries);
}

/* Overwrites the record with these entries. Errors are ignored, because a missing record does no harm. */
static void write_record(const char *first, struct stop_entry *entries, size_t count)
{
    int fd = ownership_open(DATA_FILE(first, DATA_LAST_STOP), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC);
    ssize_t written;

    if (fd < 0) {
        return;
    }

    /* A database whose file is behind keeps its earlier entry, which is still true. */
    for (size_t i = 0; i < count; i++) {
        if (vid_none(&entries[i].version)) {
            entries[i].version = find(fd, get64(entries[i].id));
        }
    }
    written = pwrite(fd, entries, count * sizeof *entries, 0);
    if (written > 0) {
        (void)!ftruncate(fd, written);
    }
    close(fd);
}

/* Answers with the number of this start if the log is spent, and otherwise with 0. */
static void spent_run(struct node *n, struct job *job)
{
    bool is_spent = n->raft.configuration.n == 1 && n->raft.last_applied == inside_last_index(&n->raft);

    for (unsigned i = 0; is_spent && i < catalog_size(n); i++) {
        const struct catalog_row *row = catalog_at(n, i);

        is_spent = row->dropped_at != 0 || !row_has_content(row) || has_head_in_file(row);
    }
    call_answer((struct call *)job, DUST_OK, NULL, is_spent ? n->self.starts : 0, NULL);
}

static void note_spent_log(struct node *n)
{
    struct call_result r = {.data = NULL};
    char number[NUMBER_SIZE];

    if (jobs_call(n, spent_run, 0, 0, CALL_MS, &r, NULL) != DUST_OK || r.num == 0) {
        return;
    }
    snprintf(number, sizeof number, "%u\n", (unsigned)r.num);
    (void)smallfile_save(n->db->dir, DATA_SPENT_LOG, number, strlen(number), NULL);
}

bool last_stop_has_spent_log(const char *first)
{
    char number[NUMBER_SIZE];
    struct member self;

    if (smallfile_read(DATA_FILE(first, DATA_SPENT_LOG), number, sizeof number - 1, &(size_t){0}, NULL) != DUST_OK) {
        return false;
    }
    return member_load(DATA_DIR(first), &self, NULL) == DUST_OK && strtoul(number, NULL, 10) == self.starts;
}

void last_stop_save(struct node *n)
{
    struct call_result r = {.data = NULL};

    if (jobs_call(n, list_run, 0, 0, CALL_MS, &r, NULL) == DUST_OK && r.num != 0) {
        write_record(n->db->path, r.data, r.num);
    }
    free(r.data);
    if (vacated_is_kept(n->db->path)) { /* only the list of `dust run --data` is judged with it */
        note_spent_log(n);
        seen_logs_save(n);
    }
}
