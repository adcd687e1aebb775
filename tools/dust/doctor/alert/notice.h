/* notice - what a watcher publishes to the others, as the named values of its start record. That record is also all that it
 * remembers over a restart. decision.h has the rules. Pure functions. */
#ifndef DUST_TOOLS_ALERT_NOTICE_H
#define DUST_TOOLS_ALERT_NOTICE_H

#include <stdbool.h>

#include "raft/identity/start_values.h"
#include "raft/net/roster.h"
#include "raft/util/address.h"
#include "tools/dust/doctor/alert/message.h"

#define SUBJECTS_MAX 64
#define OUTBOX_MAX 4

/* A subject is what a problem is about, such as one machine (problems.h). */
struct subjects {
    unsigned n;
    uint32_t list[SUBJECTS_MAX];
};

/* What has been decided for the cluster. */
struct ledger {
    uint64_t version, time_s, author; /* of the last decision. They order two ledgers, in this order */
    bool is_open;                     /* an all-clear is owed */
    struct subjects told;
    uint64_t failover_token, failover_s; /* the newest grant of a lock that has had its line */
    uint64_t crash_s;                    /* the same for a failed program */

    /* Messages are numbered from 0, and those from `delivered` on are in the outbox, at their number modulo its size. */
    uint64_t decided, delivered;
    struct alert_message outbox[OUTBOX_MAX];
};

/* An alert that a watcher has decided while it was out of touch with the cluster. */
struct lone_alert {
    bool exists, is_delivered;
    uint64_t version; /* of its ledger at that time */
    struct alert_message message;
};

struct known_member {
    uint64_t id;
    bool is_voter, has_watcher;
    char address[ADDRESS_TEXT_MAX];
};

/* The members, as they were when the watcher was last in touch. */
struct known_members {
    uint64_t self;
    unsigned n;
    struct known_member list[ROSTER_MAX];
};

struct notice {
    struct ledger ledger;
    bool has_claim;
    bool is_new;    /* it has not watched for long enough to say that a problem has gone */
    bool has_cause; /* one of its problems explains others */
    struct subjects active;

    /* Only the watcher itself uses these. */
    struct lone_alert lone;
    struct known_members members;
};

bool subjects_have(const struct subjects *s, uint32_t subject);

/* It does nothing if the subject is there, or there is no room. */
void subjects_add(struct subjects *s, uint32_t subject);

/* Appends as much to a message's text as leaves it within its size when it is published. False: it was cut. */
bool message_append(struct alert_message *m, const char *text, size_t spare);

void notice_encode(const struct notice *n, char values[START_VALUES_SIZE]);

/* The values may be of any origin. */
void notice_decode(const char *values, struct notice *out);

#endif
