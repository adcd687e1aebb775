/* release - a member's version and the features that it supports, as they travel between members. Pure functions. */
#ifndef DUST_RAFT_NET_RELEASE_H
#define DUST_RAFT_NET_RELEASE_H

#include <stddef.h>
#include <stdint.h>

/* Bits of release.features. They are part of the wire format. */
enum feature {
    FEATURE_ANY_PAGE_SIZE = 1 << 0,     /* SQLite's page size may differ from dust's (vfs/file/layout.c) */
    FEATURE_HOST_NAMES = 1 << 1,        /* a member's address may be a host name */
    FEATURE_EARLY_COMMIT = 1 << 2,      /* RPC_LEADER_STORED (replication/early_commit.c) */
    FEATURE_HTTP_URL = 1 << 3,          /* RPC_HTTP_URL (membership/http_urls.c) */
    FEATURE_COMMIT_TIMES = 1 << 4,      /* transactions record their time (vfs/store/commit_time.h) */
    FEATURE_OVERLAPPING_READS = 1 << 5, /* as the leader, it starts a round at once (replication/read_index.c) */
    FEATURE_NAMED_LOCKS = 1 << 6,       /* in entries and snapshots, and RPC_LOCK_ROUND (replication/named_locks.h) */
    FEATURE_HEALTH = 1 << 7,            /* RPC_HEALTH (health/reports.h) */
    FEATURE_DATABASES = 1 << 8,         /* more than one database (replication/catalog.h) */
    FEATURE_MEMBER_WAIT = 1 << 9,       /* RPC_SCHEMA_WAIT and RPC_SHOWN (databases/member_wait.h) */
    FEATURE_RENAMES = 1 << 10,          /* ENVELOPE_RENAME, and the terms of RPC_CATALOG (databases/requests.h) */
    FEATURE_SHAPE = 1 << 11,            /* RPC_SHAPE and CHANGE_SPARE (membership/roles.h) */
    FEATURE_AWAITED_LEASE = 1 << 12,    /* lease_state.awaited (lease/lease_member.c) */
    FEATURE_READ_LEASE = 1 << 13,       /* its commits wait for the holders (lease/read_lease_member.c) */
    FEATURE_PAUSE = 1 << 14,            /* LOCK_PAUSED (vfs/format/lock_table.h) */
    FEATURE_ANY_NAMES = 1 << 15,        /* see database_name_has_suffix */
    FEATURE_BARRIERS = 1 << 16,         /* RPC_BARRIER (health/erasure.c) */
};

/* Version 0.1.0 reports nothing, so both fields are 0 for it. */
struct release {
    uint32_t features;
    uint32_t version; /* major << 20 | minor << 10 | patch */
};

#define RELEASE_TEXT_MAX 16

/* The release of this build. */
struct release release_own(void);

/* "0.2.0". Returns `out`. */
const char *release_text(struct release r, char out[RELEASE_TEXT_MAX]);

/* As one slot of a note: the features in the low half, the version in the high half. */
uint64_t release_pack(struct release r);
struct release release_unpack(uint64_t slot);

/* What one incarnation of a member has reported. Little-endian on the wire: id 8, incarnation 8, packed release 8. */
struct release_line {
    uint64_t id;
    uint64_t incarnation;
    struct release release;
};
#define RELEASE_LINE_SIZE 24

void release_line_put(const struct release_line *line, uint8_t *out);
struct release_line release_line_get(const uint8_t *data);

#endif
