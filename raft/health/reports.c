#include "raft/health/reports.h"

#include <stdlib.h>
#include <sys/statvfs.h>

#include "raft/core/health_table.h"
#include "raft/core/rpc.h"
#include "raft/health/feeds.h"
#include "raft/health/programs.h"
#include "raft/health/slow_disk.h"
#include "raft/health/spares.h"
#include "raft/membership/features.h"
#include "raft/replication/archivers.h"
#include "vfs/util/clock.h"
#include "vfs/util/wall_clock.h"

#pragma GCC diagnostic ignored "-Wframe-larger-than=" /* the large frame is on the event loop's stack */

#define PERIOD_MS 1000U
#define LOOK_TICKS 5U
#define NOTABLE_US 8000U /* a flush time that has changed by less is no news; the lease acts on twice as much */
#define ACTED_ON (HEALTH_SLOW | HEALTH_SPARE | HEALTH_TARGETS | HEALTH_LEAVING)

struct reports {
    struct health_line own; /* as it was last sent */
    uint64_t due_ms;
    uint64_t audience; /* a checksum of whom it was sent to */
    bool has_news;     /* on the leader: of another member */
};

struct reports *reports_new(void)
{
    return calloc(1, sizeof(struct reports));
}

static uint32_t capped(uint64_t value)
{
    return value < UINT32_MAX ? (uint32_t)value : UINT32_MAX;
}

static int64_t wall_clock_ms(void)
{
    return (int64_t)(wall_clock_us() / 1000);
}

static bool is_news(const struct health_line *was, const struct health_line *now)
{
    uint64_t before = was->flush_us, after = now->flush_us;

    return ((was->flags ^ now->flags) & ACTED_ON) != 0 || after > before * 3 / 2 + NOTABLE_US ||
           before > after * 3 / 2 + NOTABLE_US || was->awaited_locks != now->awaited_locks ||
           was->used_locks != now->used_locks || was->program_state != now->program_state ||
           was->restarts != now->restarts;
}

/* ---- this member's line ---- */

/* The part that is cheap to find out. */
static struct health_line begin_line(struct node *n)
{
    struct health_line line = {.id = n->self.id,
        .flags = (slow_disk_is_slow(n) ? HEALTH_SLOW : 0) | (spares_claims_role(n) ? HEALTH_SPARE : 0) |
                 archivers_target_flags(n),
        .flush_us = capped(slow_disk_flush_us(n)),
        .replace_after_ms = n->db->options.replace_after_ms};

    programs_summarize(n, &line);
    feeds_summarize(n, &line);
    return line;
}

static void finish_line(struct node *n, struct health_line *line)
{
    struct turn_holder holder = turn_holder(&n->db->turn);
    struct statvfs disk;
    uint64_t lag_ms;

    if (statvfs(n->db->dir, &disk) == 0) {
        line->disk_free_bytes = (uint64_t)disk.f_bavail * disk.f_frsize;
        line->disk_bytes = (uint64_t)disk.f_blocks * disk.f_frsize;
    }
    if (holder.grant != 0) {
        line->flags |= HEALTH_WRITING;
        line->write_lock_ms = capped(clock_ms() - holder.since_ms);
    }
    if (archivers_lag(n, &lag_ms)) {
        line->flags |= HEALTH_ARCHIVES;
        line->archive_lag_ms = capped(lag_ms);
    }
}

/* ---- sending ---- */

static bool is_receiver(const struct node *n, raft_id id)
{
    return id != n->self.id && (node_is_leader(n) || id == node_leader(n, NULL)) &&
           features_member_has(n, id, FEATURE_HEALTH);
}

static uint64_t audience(const struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    uint64_t sum = n->raft.current_term;

    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        sum += is_receiver(n, s->id) ? s->id + starts_known(&n->starts, s->id) : 0;
    }
    return sum;
}

static void send_lines(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    struct health_line lines[MAX_MEMBERS] = {n->reports->own};
    uint8_t room[MAX_MEMBERS * HEALTH_LINE_SIZE];
    unsigned count = node_is_leader(n) ? 0 : 1;
    struct note note;

    lines[0].clock_ms = wall_clock_ms();
    for (unsigned i = 0; node_is_leader(n) && i < conf->n && count < MAX_MEMBERS; i++) {
        count += health_table_last(n, conf->servers[i].id, &lines[count]);
    }
    note = health_encode(lines, count, room);
    note.term = n->raft.current_term;
    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        if (is_receiver(n, s->id) && !rpc_send_ahead(n, node_address(n, s), s->id, note)) {
            rpc_send(n, node_address(n, s), s->id, note);
        }
    }
}

void reports_tick(struct node *n)
{
    struct reports *r = n->reports;
    struct health_line line;

    if (n->ticks % LOOK_TICKS != 0) {
        return;
    }
    line = begin_line(n);
    if (node_now(n) < r->due_ms && !r->has_news && !is_news(&r->own, &line) && audience(n) == r->audience) {
        return;
    }
    finish_line(n, &line);
    line.clock_ms = node_is_leader(n) ? 0 : r->own.clock_ms;
    *r = (struct reports){.own = line, .due_ms = node_now(n) + PERIOD_MS, .audience = audience(n)};
    health_table_put(n, &line);
    send_lines(n);
}

/* ---- receiving ---- */

static void take_report(struct node *n, struct health_line line)
{
    struct health_line was;

    line.age_ms = 0;
    line.clock_ms = (int64_t)((uint64_t)line.clock_ms - (uint64_t)wall_clock_ms());
    n->reports->has_news |= !health_table_fresh(n, line.id, &was) || is_news(&was, &line);
    health_table_put(n, &line);
}

static void take_table(struct node *n, const struct note *note)
{
    struct health_line line, own;

    for (unsigned i = 0; i < MAX_MEMBERS && health_decode(note, i, &line); i++) {
        if (line.id != n->self.id) {
            health_table_put(n, &line);
        } else if (health_table_last(n, line.id, &own)) {
            own.clock_ms = n->reports->own.clock_ms = line.clock_ms;
            health_table_put(n, &own);
        }
    }
}

void reports_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct health_line line;

    if (!n->running || note->term != n->raft.current_term) {
        return;
    }
    if (node_is_leader(n) && health_decode(note, 0, &line) && line.id == from->from) {
        take_report(n, line);
    } else if (from->from == node_leader(n, NULL)) {
        take_table(n, note);
    }
}
