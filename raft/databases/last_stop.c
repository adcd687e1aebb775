/* The record is the file `last-stop` in the member's data directory. It is an array of entries in the order of their ids, each with 8
 * bytes of id, little-endian, and 16 of version. */
#include "raft/databases/last_stop.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/replication/catalog.h"
#include "vfs/util/bytes.h"
#include "vfs/util/data_dir.h"
#include "vfs/util/ownership.h"

#define CALL_MS 1000U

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

/* Answers with an entry for each database. Its version is all zeros unless its own file has the head. */
static void list_run(struct node *n, struct job *job)
{
    struct stop_entry *entries = calloc(catalog_size(n) + 1, sizeof *entries);

    for (unsigned i = 0; entries != NULL && i < catalog_size(n); i++) {
        const struct catalog_row *row = catalog_at(n, i);

        put64(entries[i].id, row->listing.id);
        if (row_has_content(row) && !row->has_stand_in && vid_equal(&row->saved, &row->listing.head)) {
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

void last_stop_save(struct node *n)
{
    struct call_result r = {.data = NULL};

    if (jobs_call(n, list_run, 0, 0, CALL_MS, &r, NULL) == DUST_OK && r.num != 0) {
        write_record(n->db->path, r.data, r.num);
    }
    free(r.data);
}
