#include "raft/health/reports.h"

#include <stdlib.h>
#include <sys/statvfs.h>

#include "raft/core/health_table.h"
#include "raft/core/rpc.h"
#include "raft/health/condition.h"
#include "raft/health/pings.h"
#include "raft/health/programs.h"
#include "raft/health/slow_disk.h"
#include "raft/health/spares.h"
#include "raft/health/start_table.h"
#include "raft/replication/archivers.h"
#include "vfs/store/read_lease.h"
#include "vfs/util/clock.h"
#include "vfs/util/disk_room.h"
#include "vfs/util/wall_clock.h"

#pragma GCC diagnostic ignored "-Wframe-larger-than=" /* the large frame is on the event loop's stack */

#define PERIOD_MS 1000U
#define LOOK_TICKS 5U
#define NOTABLE_US 8000U /* a flush time that has changed by less is no news; the lease acts on twice as much */
#define ACTED_ON (HEALTH_SLOW | HEALTH_SPARE | HEALTH_TARGETS | HEALTH_LEAVING | HEALTH_STOPPING)

struct reports {
    struct health_line own; /* as it was last sent */
    uint64_t due_ms;
    uint64_t audience; /* a checksum of whom it was sent to */
    bool has_news;     /* on the leader: of another member */
    struct pings pings;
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

/* Has a line changed in a way that others act on, so that it is sent before its time? */
static bool is_news(const struct health_line *was, const struct health_line *now)
{
    uint64_t before = was->flush_us, after = now->flush_us;

    return ((was->flags ^ now->flags) & ACTED_ON) != 0 || after > before * 3 / 2 + NOTABLE_US ||
           before > after * 3 / 2 + NOTABLE_US || was->awaited_locks != now->awaited_locks ||
           was->used_locks != now->used_locks || was->program_state != now->program_state ||
           was->condition != now->condition || was->starts_hash != now->starts_hash ||
           was->lacks_starts < now->lacks_starts || was->refuses_key != now->refuses_key ||
           was->unheard != now->unheard;
}

/* ---- this member's line ---- */

/* Makes the part of this member's line that is cheap to find out, which is enough to see whether there is news. */
static struct health_line begin_line(struct node *n)
{
    struct health_line line = {.id = n->self.id,
        .flags = (slow_disk_is_slow(n) ? HEALTH_SLOW : 0) | (spares_claims_role(n) ? HEALTH_SPARE : 0) |
                 (n->departing ? HEALTH_STOPPING : 0) | archivers_target_flags(n),
        .flush_us = capped(slow_disk_flush_us(n)),
        .replace_after_ms = n->db->options.replace_after_ms};

    programs_summarize(n, &line);
    condition_summarize(n, &line);
    start_table_summarize(n, &line);
    pings_summarize(n, &n->reports->pings, &line);
    return line;
}

/* Adds what is gathered only when the line is sent: the disk's space, the oldest writer, the read lease and
 * whether it archives. */
static void finish_line(struct node *n, struct health_line *line)
{
    struct turn_holder holder = replicas_oldest_writer(n);
    struct statvfs disk;

    if (statvfs(n->db->dir, &disk) == 0) {
        line->disk_free_bytes = disk_room_bytes(&disk);
        line->disk_bytes = (uint64_t)disk.f_blocks * disk.f_frsize;
    }
    if (holder.grant != 0) {
        line->flags |= HEALTH_WRITING;
        line->write_lock_ms = capped(clock_ms() - holder.since_ms);
    }
    if (read_lease_state(n->db->store) >= READ_LEASE_BEHIND) {
        line->flags |= HEALTH_NO_READ_LEASE;
    }
    if (archivers_lag(n, &(uint64_t){0})) {
        line->flags |= HEALTH_ARCHIVES;
    }
}

/* ---- sending ---- */

static bool is_receiver(const struct node *n, raft_id id)
{
    return id != n->self.id && (node_is_leader(n) || id == node_leader(n, NULL));
}

/* Returns a checksum of the term, the receivers and their incarnations. When it changes, somebody needs the lines at
 * once. */
static uint64_t audience(const struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    uint64_t sum = n->raft.current_term;

    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        sum += is_receiver(n, s->id) ? s->id + starts_known(&n->starts, s->id) : 0;
    }
    return sum;
}

/* Sends a follower's own line to the leader, or the leader's table of all lines to every member. */
static void send_lines(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    struct health_line lines[MAX_MEMBERS] = {n->reports->own};
    uint8_t room[MAX_MEMBERS * HEALTH_LINE_SIZE];
    unsigned count = node_is_leader(n) ? 0 : 1;
    struct note note;

    /* A follower sends its time of day, from which the leader works out the offset. On the leader, the loop overwrites
     * this line. */
    lines[0].clock_ms = wall_clock_ms();
    for (unsigned i = 0; node_is_leader(n) && i < conf->n && count < MAX_MEMBERS; i++) {
        count += health_table_last(n, conf->servers[i].id, &lines[count]);
    }
    note = health_encode(lines, count, room);
    note.term = n->raft.current_term;
    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        /* On a congested link the lines take the second connection, so that they do not grow old behind a large
         * transaction. */
        if (is_receiver(n, s->id) && !rpc_send_ahead(n, node_address(n, s), s->id, note)) {
            rpc_send(n, node_address(n, s), s->id, note);
        }
    }
}

/* Sends the start records of the member `of`. To one member, or with 0 to all receivers. */
static void send_starts(struct node *n, raft_id of, raft_id to)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    const struct start_records *records = start_table_get(n, of);
    struct note note = health_encode_starts(of, NULL, 0);

    if (records != NULL) {
        note = health_encode_starts(of, records->bytes, records->size);
    }
    note.term = n->raft.current_term;
    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        if (is_receiver(n, s->id) && s->id != of && (to == 0 || s->id == to)) {
            rpc_send(n, node_address(n, s), s->id, note);
        }
    }
}

/* Sends a last health line, which tells the others why this member is going offline. It cannot be sent again, so it
 * goes to every member: any of them may be about to lead. */
void reports_going_offline(struct node *n, int code)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    struct health_line line = n->reports->own;
    uint8_t room[HEALTH_LINE_SIZE];
    struct note note;

    if (!n->running || n->stopping || line.id == 0) {
        return;
    }
    finish_line(n, &line);
    line.condition = code == DUST_FULL ? CONDITION_DISK_FULL : CONDITION_OFFLINE;
    line.awaited_locks = 0;
    health_table_put(n, &line);
    n->reports->own = line;
    note = health_encode(&line, 1, room);
    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        if (s->id != n->self.id) {
            rpc_send_alone(n, node_address(n, s), s->id, note);
        }
    }
}

static void publish(struct node *n, struct health_line line)
{
    struct reports *r = n->reports;

    finish_line(n, &line);

    /* Only the leader can work out a follower's clock offset, so the last one that it has sent is kept. */
    line.clock_ms = node_is_leader(n) ? 0 : r->own.clock_ms;
    if (line.starts_hash != r->own.starts_hash) {
        send_starts(n, n->self.id, 0);
    }
    *r = (struct reports){.own = line, .due_ms = node_now(n) + PERIOD_MS, .audience = audience(n), .pings = r->pings};
    health_table_put(n, &line);
    send_lines(n);
}

void reports_send_now(struct node *n)
{
    publish(n, begin_line(n));
}

/* Builds this member's health line, and sends the lines once a second, or sooner if there is news or a new receiver. */
void reports_tick(struct node *n)
{
    struct reports *r = n->reports;
    struct health_line line;

    if (n->ticks % LOOK_TICKS != 0) {
        return;
    }
    pings_send(n, &r->pings);
    line = begin_line(n);
    if (node_now(n) >= r->due_ms || r->has_news || is_news(&r->own, &line) || audience(n) != r->audience) {
        publish(n, line);
    }
}

/* ---- receiving ---- */

/* On the leader: stores a member's line, and sends it the start records if it lacks some. */
static void take_report(struct node *n, struct health_line line)
{
    struct health_line was;

    line.age_ms = 0;
    if (condition_has_stalled(n, line.id) && line.condition == CONDITION_SOUND) {
        line.condition = CONDITION_CATCHING_UP;
    }

    /* Turn the member's time of day into its offset from the leader's clock. */
    line.clock_ms = (int64_t)((uint64_t)line.clock_ms - (uint64_t)wall_clock_ms());
    n->reports->has_news |= !health_table_fresh(n, line.id, &was) || is_news(&was, &line);
    health_table_put(n, &line);
    for (unsigned i = 0; line.lacks_starts && i < n->raft.configuration.n; i++) {
        raft_id id = n->raft.configuration.servers[i].id;

        if (health_table_last(n, id, &was) && start_table_is_current(n, &was)) {
            send_starts(n, id, line.id);
        }
    }
}

/* Stores start records. The leader takes a member's own and passes them on, and a follower takes the leader's
 * copies. */
static void take_starts(struct node *n, raft_id from, const struct note *note)
{
    raft_id of = health_starts_member(note);

    if (node_is_leader(n) && of == from) {
        start_table_put(n, of, note->data, note->data_len);
        send_starts(n, of, 0);
    } else if (from == node_leader(n, NULL) && of != n->self.id) {
        start_table_put(n, of, note->data, note->data_len);
    }
}

/* On a follower: stores the lines that the leader has sent. Of its own line it takes only the offset of its clock. */
static void take_table(struct node *n, const struct note *note)
{
    struct health_line line, own;

    for (unsigned i = 0; i < MAX_MEMBERS && health_decode(note, i, &line); i++) {
        if (line.id == node_leader(n, NULL) && line.lacks_starts) {
            send_starts(n, n->self.id, 0);
        }
        if (line.id != n->self.id) {
            health_table_put(n, &line);
        } else if (health_table_last(n, line.id, &own)) {
            own.clock_ms = n->reports->own.clock_ms = line.clock_ms;
            health_table_put(n, &own);
        }
    }
}

/* Stores the line in which the sender says that it is going offline, whoever leads and whatever the term. Returns false
 * for any other note. */
static bool take_last_line(struct node *n, raft_id from, const struct note *note)
{
    struct health_line line, was;

    if (!health_decode(note, 0, &line) || line.id != from ||
        (line.condition != CONDITION_OFFLINE && line.condition != CONDITION_DISK_FULL)) {
        return false;
    }
    line.age_ms = 0;

    /* Only a leader can work out the offset of a clock, so the last known one is kept. */
    line.clock_ms = health_table_last(n, from, &was) ? was.clock_ms : 0;
    health_table_put(n, &line);
    n->reports->has_news = true;
    return true;
}

void reports_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct health_line line;

    if (!n->running) {
        return;
    }
    if (take_last_line(n, from->from, note)) {
        return;
    }
    if (note->term != n->raft.current_term) {
        return;
    }
    if (health_starts_member(note) != 0) {
        take_starts(n, from->from, note);
    } else if (node_is_leader(n) && health_decode(note, 0, &line) && line.id == from->from) {
        take_report(n, line);
    } else if (from->from == node_leader(n, NULL)) {
        take_table(n, note);
    }
}
