#include "ext/member/departure.h"

#include <stdio.h>
#include <string.h>
#include <sys/shm.h>

#include "ext/util/leaving.h"
#include "raft/identity/database_name.h"
#include "vfs/paths/patterns.h"

static struct departures seen_here;
static atomic_bool has_requested;

/* Maps the segment in which `dust run` keeps the departures. NULL: there is none. */
static struct departures *attach_shared(int id, int flags)
{
    struct departures *all;
    struct shmid_ds info;

    /* The id may be out of date and name another program's segment, so both the size and the magic number are
     * checked. */
    if (id < 0 || shmctl(id, IPC_STAT, &info) != 0 || info.shm_segsz != sizeof *all) {
        return NULL;
    }
    all = shmat(id, NULL, flags);
    if ((intptr_t)all == -1) {
        return NULL;
    }
    if (all->magic != DEPARTURES_MAGIC) {
        shmdt(all);
        return NULL;
    }
    return all;
}

static bool is_valid(const struct departure *d)
{
    return atomic_load(&d->is_complete) && d->first[sizeof d->first - 1] == '\0';
}

/* Records a departure, unless it is there already or the list is full. */
static void add(struct departures *all, const char *first, bool cluster_goes_on)
{
    unsigned at;

    for (const struct departure *d = all->list; d < all->list + DEPARTURES_MAX; d++) {
        if (is_valid(d) && strcmp(d->first, first) == 0) {
            return;
        }
    }

    /* Processes share the list without a lock. So a place is reserved first, and marked complete last. */
    at = atomic_fetch_add(&all->n_taken, 1);
    if (at < DEPARTURES_MAX) {
        snprintf(all->list[at].first, sizeof all->list[at].first, "%s", first);
        all->list[at].cluster_goes_on = cluster_goes_on;
        atomic_store(&all->list[at].is_complete, true);
    }
}

static void add_to_segment(int id, const char *first, bool cluster_goes_on)
{
    struct departures *shared = attach_shared(id, 0);

    if (shared != NULL) {
        add(shared, first, cluster_goes_on);
        shmdt(shared);
    }
}

void departure_note(const char *first, bool cluster_goes_on)
{
    add(&seen_here, first, cluster_goes_on);
    add_to_segment(departures_segment(), first, cluster_goes_on);
}

void departure_announce(const char *first, const char *dir, bool cluster_goes_on)
{
    departure_note(first, cluster_goes_on);
    for (int id = leaving_next_listener(dir, -1); id >= 0; id = leaving_next_listener(dir, id)) {
        add_to_segment(id, first, cluster_goes_on);
    }
}

void departure_note_own_request(void)
{
    atomic_store(&has_requested, true);
}

/* Did the file at `path` belong to the member with this first database? `patterns` match the path, or are NULL. */
static bool was_member_of(const char *first, const char *path, const char *patterns)
{
    size_t dir_len = (size_t)(patterns_file_name(first) - first);

    if (strcmp(first, path) == 0) {
        return true;
    }
    if (patterns == NULL) {
        return false;
    }
    if (is_directory_member(first)) {
        return strncmp(first, path, dir_len) == 0;
    }
    return patterns_match(patterns, first) && !patterns_match_one_name_anywhere(patterns);
}

static const struct departure *find(const struct departures *all, const char *path, const char *patterns)
{
    for (const struct departure *d = all->list; d < all->list + DEPARTURES_MAX; d++) {
        if (is_valid(d) && was_member_of(d->first, path, patterns)) {
            return d;
        }
    }
    return NULL;
}

/* Does a departure that `dust run` has recorded forbid this open? */
static bool is_refused_in_run(const char *path, const char *patterns, bool creates_member)
{
    struct departures *shared = patterns != NULL ? attach_shared(departures_segment(), SHM_RDONLY) : NULL;
    const struct departure *d;
    bool is_refused;

    if (shared == NULL) {
        return false;
    }
    d = find(shared, path, patterns);
    is_refused = d != NULL && (creates_member || d->cluster_goes_on);
    shmdt(shared);
    return is_refused;
}

/* Refuses to open a file for writing if that would undo or bypass a leave that has happened while the program was
 * running. */
int departure_check_open(const char *path, bool creates_member, struct err *e)
{
    const char *patterns = getenv("DUST_DB");

    /* A program that has called dust_leave() itself knows of the leave. */
    if (atomic_load(&has_requested)) {
        return DUST_OK;
    }

    /* DUST_DB ties the file to a departed member only if it matches the file. */
    if (patterns != NULL && !patterns_match(patterns, path)) {
        patterns = NULL;
    }
    if ((creates_member && find(&seen_here, path, patterns) != NULL) ||
        is_refused_in_run(path, patterns, creates_member)) {
        return err_set(e, DUST_REFUSED,
            "the member of %s has left its cluster while this program was running. Stop the program. To use the plain "
            "file, start it without dust's options",
            path);
    }
    return DUST_OK;
}
