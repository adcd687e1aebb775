/* feed_report - what a change feed and a webhook tell their member about themselves (feeds.h). */
#ifndef DUST_RAFT_HEALTH_FEED_REPORT_H
#define DUST_RAFT_HEALTH_FEED_REPORT_H

#include "raft/net/feed_health.h"

#define FEED_TEXT_SIZE 320U

struct feed_report {
    enum feed_kind kind;
    struct feed_health health;
    char problem[FEED_TEXT_SIZE];
};

#endif
