#include "raft/replication/feed.h"

#include "raft/libraft/inside.h"

static size_t bytes_of(const struct raft_append_entries *a)
{
    size_t bytes = 0;

    for (unsigned i = 0; i < a->n_entries; i++) {
        bytes += a->entries[i].buf.len;
    }
    return bytes;
}

bool feed_is_on(struct feed *f, const struct raft *r, raft_id id)
{
    if (f->term != 0 && (r->state != RAFT_LEADER || f->term != r->current_term || inside_probing(r, id) ||
                            f->sent < inside_offset(r) || inside_term(r, f->sent) == 0)) {
        f->term = 0;
    }
    return f->term != 0;
}

/* Turns the feed on if the follower has not acknowledged a window's worth of the entries before this message. */
static void start_if_window_is_full(
    struct feed *f, const struct raft *r, raft_id id, const struct raft_append_entries *a)
{
    const struct raft_server *server = inside_server(r, id);
    raft_index match;
    size_t bytes = 0;

    if (server == NULL || r->state != RAFT_LEADER) {
        return;
    }
    match = inside_match(r, (unsigned)(server - r->configuration.servers));

    /* The entries to add up must still be in the log, and few enough to walk through. */
    if (match < inside_offset(r) || match + FEED_WINDOW_ENTRIES < a->prev_log_index) {
        return;
    }
    for (raft_index i = match + 1; i <= a->prev_log_index; i++) {
        bytes += inside_entry(r, i)->buf.len;
    }
    if (bytes >= FEED_WINDOW_BYTES) {
        *f = (struct feed){.term = a->term, .sent = a->prev_log_index, .match = match, .bytes = bytes};
    }
}

bool feed_takes(struct feed *f, const struct raft *r, raft_id id, const struct raft_append_entries *a)
{
    /* These entries come after some that the feed has yet to send, so they have to wait their turn. */
    if (feed_is_on(f, r, id) && a->prev_log_index > f->sent) {
        return true;
    }
    f->term = 0;
    if (a->n_entries > FEED_WINDOW_ENTRIES || bytes_of(a) > FEED_WINDOW_BYTES) {
        *f = (struct feed){.term = a->term, .sent = a->prev_log_index, .match = a->prev_log_index};
    } else if (a->n_entries != 0 && a->entries[0].buf.len >= FEED_LARGE_BYTES) {
        start_if_window_is_full(f, r, id, a);
    }
    return feed_is_on(f, r, id);
}

/* Take what the follower has stored out of the window. */
static void acknowledge(struct feed *f, const struct raft *r, raft_index match)
{
    if (match >= f->sent || f->match < inside_offset(r)) {
        f->sent = f->match = match > f->sent ? match : f->sent;
        f->bytes = 0;
    }
    while (f->match < match) {
        f->bytes -= inside_entry(r, ++f->match)->buf.len;
    }
}

struct raft_append_entries feed_next(
    struct feed *f, const struct raft *r, raft_index match, struct raft_entry *room, unsigned max)
{
    struct raft_append_entries a = {.term = f->term, .leader_commit = r->commit_index, .entries = room};
    const struct raft_entry *entry;

    acknowledge(f, r, match);
    a.prev_log_index = f->sent;
    a.prev_log_term = inside_term(r, f->sent);
    if (f->bytes < FEED_WINDOW_BYTES && f->sent - f->match < FEED_WINDOW_ENTRIES) {
        while (a.n_entries < max && (entry = inside_entry(r, f->sent + 1 + a.n_entries)) != NULL) {
            room[a.n_entries++] = *entry;
        }
    }
    return a;
}

void feed_sent(struct feed *f, const struct raft_append_entries *a)
{
    f->sent += a->n_entries;
    f->bytes += bytes_of(a);
}
