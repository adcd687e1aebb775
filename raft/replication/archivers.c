/* An archiver is a client of its member, in the host process or in another one (tools/dust/archive/). It has no buffer of
 * its own: it reports how far the archive has come, and the member keeps the log from there on.
 *
 *   unknown ──a report──▶ listed ──silent for SILENT_MS──▶ listed as stopped; no log is kept for it
 *                            └──it reports that it closes──▶ not listed; its log is kept for SILENT_MS
 *
 * Invariant: an archiver never delays a commit or an ordinary compaction, and the log kept for it is within the limits
 * below. It does delay an erasure (health/erasure.c).
 *
 * Failure cases
 *   - The target is down or hangs: the smaller limits apply. Past them the log is compacted as if there were no
 *     archiver, which then starts again from a snapshot.
 *   - The archiver dies: its lag goes on growing in the list, so that monitoring notices.
 *   - Another process becomes the host: the list is empty until the next reports. */
#include "raft/replication/archivers.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/health_table.h"
#include "raft/core/state.h"
#include "raft/net/health_line.h"
#include "raft/storage/envelope.h"
#include "raft/storage/spill.h"
#include "vfs/format/entry.h"
#include "vfs/util/clock.h"

#define SILENT_MS 5000u
#define RETURN_MS 60000u      /* how long an erasure waits for an archiver that has fallen silent without closing */
#define ENTRY_HEAP_BYTES 256u /* what an entry takes on the heap, beyond its data */

/* For an archiver that is moving, the largest transaction does not count: its chunks wait in scratch files. */
#define MOVING_HEAP_BYTES ((uint64_t)96 << 20)
#define MOVING_BYTES ((uint64_t)256 << 20)
#define STALLED_BYTES ((uint64_t)32 << 20)
#define STALLED_DISK_BYTES ((uint64_t)128 << 20) /* of the whole log, in which a lone entry takes a block */

struct archivers {
    pthread_mutex_t mutex;
    unsigned n;
    struct {
        struct archiver_report report;
        uint64_t at_ms;
    } list[ARCHIVERS_MAX];
};

/* What the active archivers ask for. */
struct needs {
    unsigned n;
    struct {
        uint64_t after;
        bool is_moving;
    } list[ARCHIVERS_MAX];
};

/* The size of the log from some entry to its end. */
struct size {
    uint64_t bytes, heap;
    uint64_t transaction, largest; /* bytes of large chunks: in the oldest transaction so far, and in any one */
};

struct archivers *archivers_new(void)
{
    struct archivers *a = calloc(1, sizeof *a);

    if (a != NULL) {
        pthread_mutex_init(&a->mutex, NULL);
    }
    return a;
}

static bool is_silent(const struct archivers *a, unsigned i)
{
    return clock_ms() - a->list[i].at_ms > SILENT_MS;
}

/* The target's own place, or a free one, or that of an archiver that is gone. ARCHIVERS_MAX: there is none. */
static unsigned place_for(struct archivers *a, const char *url)
{
    unsigned i;

    for (i = 0; i < a->n; i++) {
        if (strcmp(a->list[i].report.url, url) == 0) {
            return i;
        }
    }
    if (a->n < ARCHIVERS_MAX) {
        return a->n++;
    }
    for (i = 0; i < a->n && !is_silent(a, i) && a->list[i].report.state != ARCHIVER_CLOSED; i++) {
    }
    return i;
}

bool archivers_note(struct node *n, const struct archiver_report *report)
{
    struct archivers *a = n->archivers;
    unsigned i;

    pthread_mutex_lock(&a->mutex);
    i = place_for(a, report->url);
    if (i < ARCHIVERS_MAX) {
        a->list[i].report = *report;
        a->list[i].at_ms = clock_ms();
    }
    pthread_mutex_unlock(&a->mutex);
    return i < ARCHIVERS_MAX;
}

/* Finds the largest lag among this member's archivers. That of a silent one goes on growing, so that monitoring
 * notices. */
bool archivers_lag(struct node *n, uint64_t *lag_ms)
{
    struct archivers *a = n->archivers;
    bool is_any = false;

    *lag_ms = 0;
    pthread_mutex_lock(&a->mutex);
    for (unsigned i = 0; i < a->n; i++) {
        uint64_t ms = a->list[i].report.lag_ms + (is_silent(a, i) ? clock_ms() - a->list[i].at_ms : 0);

        if (a->list[i].report.state != ARCHIVER_CLOSED) {
            is_any = true;
            *lag_ms = ms > *lag_ms ? ms : *lag_ms;
        }
    }
    pthread_mutex_unlock(&a->mutex);
    return is_any;
}

uint32_t archivers_target_flags(struct node *n)
{
    struct archivers *a = n->archivers;
    uint32_t flags = 0;

    pthread_mutex_lock(&a->mutex);
    for (unsigned i = 0; i < a->n; i++) {
        const struct archiver_report *r = &a->list[i].report;

        if (!is_silent(a, i) && r->state != ARCHIVER_CLOSED && r->state != ARCHIVER_REFUSED) {
            flags |= health_target_flags(r->url);
        }
    }
    pthread_mutex_unlock(&a->mutex);
    return flags;
}

/* Copies the archivers' last reports. One that has closed is left out, and a silent one is shown as stopped. */
unsigned archivers_list(struct node *n, struct archiver_report out[ARCHIVERS_MAX])
{
    struct archivers *a = n->archivers;
    unsigned count = 0;

    pthread_mutex_lock(&a->mutex);
    for (unsigned i = 0; i < a->n; i++) {
        if (a->list[i].report.state == ARCHIVER_CLOSED) {
            continue;
        }
        out[count] = a->list[i].report;
        if (is_silent(a, i)) {
            out[count].state = ARCHIVER_STOPPED;
            out[count].lag_ms += clock_ms() - a->list[i].at_ms;
        }
        count++;
    }
    pthread_mutex_unlock(&a->mutex);
    return count;
}

/* Lists from where on each active archiver needs the log. Those whose entries are gone already are left out. */
static struct needs needs_of(struct node *n)
{
    struct archivers *a = n->archivers;
    raft_index offset = inside_offset(&n->raft);
    struct needs needs = {.n = 0};

    pthread_mutex_lock(&a->mutex);
    for (unsigned i = 0; i < a->n; i++) {
        const struct archiver_report *r = &a->list[i].report;

        if (!is_silent(a, i) && r->state != ARCHIVER_REFUSED && (r->needs_after == 0 || r->needs_after >= offset)) {
            needs.list[needs.n].after = r->needs_after != 0 ? r->needs_after : offset;
            needs.list[needs.n++].is_moving = r->is_moving;
        }
    }
    pthread_mutex_unlock(&a->mutex);
    return needs;
}

/* Adds the entry that precedes those that are counted in *size. */
static void add_older_entry(struct size *size, const struct raft_entry *entry)
{
    struct envelope v;
    struct entry chunk;

    size->bytes += entry->buf.len + ENTRY_HEAP_BYTES;
    size->heap += ENTRY_HEAP_BYTES;

    /* Only small entries are kept on the heap. */
    if (entry->buf.len < SPILL_ENTRY_BYTES) {
        size->heap += entry->buf.len;
        return;
    }
    size->transaction += entry->buf.len;
    size->largest = size->transaction > size->largest ? size->transaction : size->largest;

    /* The log is walked backwards, so a first chunk completes its transaction. */
    if (envelope_read(entry->buf.base, entry->buf.len, &v, NULL) == DUST_OK && entry_peek(v.body, v.len, &chunk) &&
        chunk.part == 0) {
        size->transaction = 0;
    }
}

static bool fits(const struct size *size, bool is_moving)
{
    return is_moving ? size->heap <= MOVING_HEAP_BYTES && size->bytes - size->largest <= MOVING_BYTES
                     : size->bytes <= STALLED_BYTES;
}

/* Returns the first entry that a compaction should keep for the archivers, as far as the limits allow, or 0 for
 * none. */
uint64_t archivers_first_kept(struct node *n, uint64_t disk_bytes)
{
    struct needs needs = needs_of(n);
    raft_index first = 0;

    for (unsigned i = 0; i < needs.n; i++) {
        raft_index index = n->raft.last_applied;
        const struct raft_entry *entry;
        struct size size = {0};

        if (!needs.list[i].is_moving && disk_bytes > STALLED_DISK_BYTES) {
            continue;
        }

        /* Walk back from the end for as long as the limits allow. */
        while (index > needs.list[i].after && fits(&size, needs.list[i].is_moving) &&
               (entry = inside_entry(&n->raft, index)) != NULL) {
            add_older_entry(&size, entry);
            index--;
        }

        /* A part of what the archiver needs is of no use to it, so keep all of that or nothing. */
        if (index == needs.list[i].after && (first == 0 || index < first)) {
            first = index + 1;
        }
    }
    return first;
}

bool archivers_need(struct node *n, uint64_t first, uint64_t last)
{
    struct needs needs = needs_of(n);

    for (unsigned i = 0; i < needs.n; i++) {
        if (needs.list[i].after + 1 >= first && needs.list[i].after < last) {
            return true;
        }
    }
    return false;
}

/* Returns the last entry up to `index` that is not one of Raft's own, which archivers do not count; 0 if there is none. */
static raft_index last_command(const struct node *n, raft_index index)
{
    const struct raft_entry *entry;

    index = index < n->raft.last_applied ? index : n->raft.last_applied;
    while ((entry = inside_entry(&n->raft, index)) != NULL && entry->type != RAFT_COMMAND) {
        index--;
    }
    return entry != NULL ? index : 0;
}

/* Only the leader knows what the others have stored. A follower keeps the entries for a silent one, in case it comes to lead. */
static bool may_lack_entries(const struct node *n, unsigned i, uint64_t index)
{
    struct health_line line;

    if (node_is_leader(n)) {
        return inside_match(&n->raft, i) < index;
    }
    return !health_table_fresh(n, n->raft.configuration.servers[i].id, &line);
}

bool archivers_await_member(const struct node *n, uint64_t index)
{
    const struct raft_configuration *conf = &n->raft.configuration;

    for (unsigned i = 0; i < conf->n; i++) {
        raft_id id = conf->servers[i].id;

        if (id != n->self.id && health_table_has_archived(n, id, RETURN_MS) && may_lack_entries(n, i, index)) {
            return true;
        }
    }
    return false;
}

bool archivers_have_read(struct node *n, uint64_t index)
{
    struct archivers *a = n->archivers;
    raft_index last = last_command(n, index);
    bool have_read = true;

    pthread_mutex_lock(&a->mutex);
    for (unsigned i = 0; i < a->n; i++) {
        const struct archiver_report *r = &a->list[i].report;
        bool is_gone = clock_ms() - a->list[i].at_ms > (r->state == ARCHIVER_CLOSED ? SILENT_MS : RETURN_MS);

        if (!is_gone && r->state != ARCHIVER_REFUSED && r->needs_after < last) {
            have_read = false;
        }
    }
    pthread_mutex_unlock(&a->mutex);
    return have_read;
}
