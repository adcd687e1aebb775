#include "tools/run/sweep.h"

#include <search.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "vfs/util/clock.h"
#include "vfs/util/timespec.h"

#define ROUND_MS 1000U
#define STEP_MS 100U
#define SHARE UINT64_C(50)
#define CREDIT_US 1000000U
#define COARSEST_TIME_S 2 /* a second change this soon may leave a file's time as it is */

static int by_path(const void *a, const void *b)
{
    return strcmp(((const struct sweep_entry *)a)->path, ((const struct sweep_entry *)b)->path);
}

/* Finds a path's entry, or creates one at the end of the round's order. */
struct sweep_entry *sweep_add(struct sweep *s, const char *path)
{
    void *known = tfind(&(struct sweep_entry){.path = path}, &s->by_path, by_path);
    size_t path_bytes = strlen(path) + 1;
    struct sweep_entry *entry;

    if (known != NULL) {
        return *(struct sweep_entry **)known;
    }

    /* One allocation holds the user's structure, and then the path. */
    entry = calloc(1, s->entry_bytes + path_bytes);
    if (entry == NULL) {
        return NULL;
    }
    entry->path = memcpy((char *)entry + s->entry_bytes, path, path_bytes);
    if (tsearch(entry, &s->by_path, by_path) == NULL) {
        free(entry);
        return NULL;
    }
    if (s->last != NULL) {
        s->last->next = entry;
    } else {
        s->first = entry;
    }
    s->last = entry;
    return entry;
}

/* Visits the round's next entry, and removes it if the visitor says so. Returns false if there is none. */
static bool visit_next(struct sweep *s)
{
    struct sweep_entry **link = s->visited != NULL ? &s->visited->next : &s->first;
    struct sweep_entry *entry = *link;

    if (entry == NULL) {
        return false;
    }
    if (s->visit(entry)) {
        s->visited = entry;
        return true;
    }
    *link = entry->next;
    if (s->last == entry) {
        s->last = s->visited;
    }
    tdelete(entry, &s->by_path, by_path);
    free(entry);
    return true;
}

uint64_t sweep_processor_us(void)
{
    return (uint64_t)clock_ns(CLOCK_THREAD_CPUTIME_ID) / 1000;
}

/* Visits the round's next paths for up to STEP_MS, unless no round is due or the sweep has used up its share of the
 * processor. */
bool sweep_step(struct sweep *s)
{
    uint64_t now_us = clock_us(), now_ms = now_us / 1000, before_us;
    bool is_due = s->is_in_round || now_ms >= s->next_round_ms;

    if (!is_due || s->paid_us > now_us + CREDIT_US * SHARE) {
        return false;
    }
    if (!s->is_in_round) {
        s->visited = NULL;
        s->next_round_ms = now_ms + ROUND_MS;
    }
    before_us = sweep_processor_us();
    do {
        s->is_in_round = visit_next(s);
    } while (s->is_in_round && clock_ms() - now_ms < STEP_MS);

    /* Charge SHARE times the processor time that was used. Idle time is not saved up. */
    if (s->paid_us < now_us) {
        s->paid_us = now_us;
    }
    s->paid_us += (sweep_processor_us() - before_us) * SHARE;
    return !s->is_in_round;
}

bool sweep_step_now(struct sweep *s)
{
    s->is_in_round = false;
    s->next_round_ms = s->paid_us = 0;
    return sweep_step(s);
}

bool sweep_has_changed(struct sweep_entry *entry, const struct stat *st)
{
    bool is_same = entry->inode == st->st_ino && is_same_time(entry->changed, st->st_ctim);

    entry->inode = st->st_ino;
    entry->changed = st->st_ctim;

    /* Another change this soon could leave the time as it is, so the next call reports a change too. */
    if (llabs((long long)(time(NULL) - st->st_ctime)) <= COARSEST_TIME_S) {
        sweep_forget(entry);
    }
    return !is_same;
}

void sweep_forget(struct sweep_entry *entry)
{
    entry->changed = (struct timespec){.tv_nsec = -1};
}
