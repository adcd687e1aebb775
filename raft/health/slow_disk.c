#include "raft/health/slow_disk.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "raft/core/health_table.h"
#include "raft/util/work.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/util/clock.h"

#define SLOW_US 100000U
#define DECAY_MAX 4U /* a quicker flush divides the estimate by at most this */
#define PROBE_GAP_MS 100U
#define NO_MAJORITY UINT64_MAX

struct slow_disk {
    uint64_t flushes, flushes_us; /* the metrics when they were last read */
    uint64_t recent_us;
    uint64_t pending_ms; /* for which a write of the log has been under way, by ticks */
    uint64_t suspect_ms;
    uint64_t next_probe_ms;
    bool is_slow, is_probing;
    uint64_t probe_us; /* written in the thread pool while `is_probing`; 0: it has failed */
    struct work probe;
};

struct slow_disk *slow_disk_new(void)
{
    return calloc(1, sizeof(struct slow_disk));
}

/* ---- measuring ---- */

/* Takes one flush time into the estimate, which rises at once and falls gradually. */
static void note_flush(struct node *n, uint64_t us)
{
    struct slow_disk *d = n->slow_disk;

    d->recent_us = us > d->recent_us / DECAY_MAX ? us : d->recent_us / DECAY_MAX;
    d->next_probe_ms = node_now(n) + PROBE_GAP_MS + us / 1000;
}

uint64_t slow_disk_flush_us(struct node *n)
{
    const struct times *log = &n->db->metrics.times[TIMING_LOG_FLUSH];
    struct slow_disk *d = n->slow_disk;
    uint64_t flushes = atomic_load(&log->count), flushes_us = atomic_load(&log->sum_us), pending_us;

    if (flushes != d->flushes) {
        note_flush(n, (flushes_us - d->flushes_us) / (flushes - d->flushes));
        d->flushes = flushes;
        d->flushes_us = flushes_us;
        d->pending_ms = 0;
    }
    pending_us = d->pending_ms > TICK_MS ? (d->pending_ms - TICK_MS) * 1000 : 0; /* it may begin just before a tick */
    return pending_us > d->recent_us ? pending_us : d->recent_us;
}

/* In the thread pool: times the flush of a small file of its own. */
static void probe_run(struct work *work)
{
    struct node *n = work->data;
    const char *path = DATA_IN(n->db->dir, DATA_PROBE);
    uint64_t begun_us = clock_us();
    int fd;

    fd = ownership_open(path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW);
    n->slow_disk->probe_us = fd >= 0 && pwrite(fd, "", 1, 0) == 1 && fsync(fd) == 0 ? clock_us() - begun_us + 1 : 0;
    if (fd >= 0) {
        close(fd);
        unlink(path);
    }
}

static void probe_done(struct work *work)
{
    struct node *n = work->data;

    n->slow_disk->is_probing = false;
    note_flush(n, n->slow_disk->probe_us); /* a disk that fails is not this part's concern */
}

/* ---- judging ---- */

/* The time within which enough other voters flush to be a majority. */
static uint64_t majority_flush_us(const struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    uint64_t sorted[MAX_MEMBERS];
    unsigned voters = 0, known = 0;
    struct health_line line;

    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n && known < MAX_MEMBERS; s++) {
        voters += s->role == RAFT_VOTER;
        if (s->role == RAFT_VOTER && s->id != n->self.id && health_table_fresh(n, s->id, &line)) {
            unsigned at = known++;

            for (; at > 0 && sorted[at - 1] > line.flush_us; at--) {
                sorted[at] = sorted[at - 1];
            }
            sorted[at] = line.flush_us;
        }
    }
    return known > voters / 2 ? sorted[voters / 2] : NO_MAJORITY;
}

void slow_disk_explain(struct node *n, char out[ERR_TEXT_MAX])
{
    snprintf(out, ERR_TEXT_MAX,
        "this member's disk is much slower than the others': a flush takes %llu ms. Check the disk, and use another "
        "member meanwhile",
        (unsigned long long)(slow_disk_flush_us(n) / 1000));
}

static void set_slow(struct node *n, bool is_slow)
{
    char why[ERR_TEXT_MAX];

    if (is_slow && !n->slow_disk->is_slow) {
        slow_disk_explain(n, why);
        report_warning(&n->db->report, "%s", why);
    } else if (!is_slow && n->slow_disk->is_slow) {
        report(&n->db->report, DUST_OK, "this member's disk is no longer slower than the others'");
    }
    n->slow_disk->is_slow = is_slow;
}

/* Compares this member's flush time with a majority's, and calls the disk slow once it has been much slower for an
 * election timeout. */
void slow_disk_tick(struct node *n)
{
    struct slow_disk *d = n->slow_disk;
    uint64_t own_us = slow_disk_flush_us(n), others_us = own_us >= SLOW_US ? majority_flush_us(n) : NO_MAJORITY;
    bool is_pending = inside_last_index(&n->raft) > n->raft.last_stored;

    d->pending_ms = is_pending ? d->pending_ms + TICK_MS : 0;
    d->suspect_ms = own_us / SLOW_FACTOR >= others_us ? d->suspect_ms + TICK_MS : 0;
    set_slow(n, d->suspect_ms >= n->raft.election_timeout);

    /* While nothing is written, only a probe can show that the disk has recovered. */
    if (d->suspect_ms != 0 && !is_pending && !d->is_probing && node_now(n) >= d->next_probe_ms) {
        d->is_probing = true;
        d->probe.data = n;
        work_queue(&n->loop, &d->probe, probe_run, probe_done);
    }
}

bool slow_disk_is_slow(const struct node *n)
{
    return n->slow_disk->is_slow;
}
