#include "raft/health/feeds.h"

#include <stdlib.h>

#include "raft/core/health_table.h"

#define SILENT_MS 10000U
#define PREFERRED_MS 1500U

struct feeds {
    struct feed_report reports[FEED_KINDS];
    uint64_t heard_ms[FEED_KINDS];
};

struct feeds *feeds_new(void)
{
    return calloc(1, sizeof(struct feeds));
}

void feeds_take_report(struct node *n, const struct feed_report *report)
{
    struct feeds *f = n->feeds;
    uint32_t before = f->reports[report->kind].health.state;

    /* Two processes may have a webhook. The idle one must not hide the one that sends. */
    if (report->health.state == FEED_STANDBY && (before == FEED_WORKING || before == FEED_FAILING) &&
        node_now(n) - f->heard_ms[report->kind] < PREFERRED_MS) {
        return;
    }
    f->reports[report->kind] = *report;
    f->heard_ms[report->kind] = node_now(n);
}

static struct feed_report own_report(struct node *n, enum feed_kind kind)
{
    const struct feeds *f = n->feeds;

    if (f->reports[kind].health.state != FEED_GONE && node_now(n) - f->heard_ms[kind] >= SILENT_MS) {
        return (struct feed_report){.kind = kind, .health = {.state = FEED_STOPPED}};
    }
    return f->reports[kind];
}

void feeds_summarize(struct node *n, struct health_line *line)
{
    for (enum feed_kind kind = 0; kind < FEED_KINDS; kind++) {
        line->feeds[kind] = own_report(n, kind).health;
    }
}

/* Gives another member's recent health line or, if it has fallen silent, one in which its webhook is stopped. A member
 * that has fallen silent may have been the only one with the webhook. */
static bool find_line(const struct node *n, raft_id id, struct health_line *out)
{
    if (health_table_fresh(n, id, out)) {
        return true;
    }
    if (!health_table_last(n, id, out) || out->feeds[KIND_WEBHOOK].state == FEED_GONE) {
        return false;
    }
    *out = (struct health_line){.feeds[KIND_WEBHOOK].state = FEED_STOPPED};
    return true;
}

/* Lists the feeds and webhooks of all members: this member's from their reports, and the others' from their health
 * lines. */
unsigned feeds_list(struct node *n, struct feed_row *out)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    unsigned count = 0;

    for (unsigned i = 0; i < conf->n && i < ROSTER_MAX; i++) {
        raft_id id = conf->servers[i].id;
        struct health_line line;

        if (id != n->self.id && !find_line(n, id, &line)) {
            continue;
        }
        for (enum feed_kind kind = 0; kind < FEED_KINDS; kind++) {
            struct feed_row *row = &out[count];

            row->member = id;
            row->report =
                id == n->self.id ? own_report(n, kind) : (struct feed_report){.kind = kind, .health = line.feeds[kind]};

            /* The next row overwrites this one if there is no such feed, or if its state is unknown to this release. */
            count += row->report.health.state != FEED_GONE && row->report.health.state < FEED_STATES;
        }
    }
    return count;
}
