/* ledger - follows the databases through a log that they share, and tells what each record does. It repeats the rules of
 * raft/replication/catalog.c. It makes no requests. */
#ifndef DUST_TOOLS_ARCHIVE_LEDGER_H
#define DUST_TOOLS_ARCHIVE_LEDGER_H

#include "raft/replication/chain.h"
#include "tools/dust/archive/format/manifest.h"

/* One database. */
struct account {
    uint64_t id;
    char name[DATABASE_NAME_MAX + 1]; /* empty while it is not known */
    struct vid head;
    struct stream stream;
    uint64_t known_until;                 /* the records up to here are part of `head` already */
    uint64_t dropped_at;                  /* 0: it is not dropped */
    uint64_t renamed_at;                  /* of its last rename; 0: none has been seen */
    char old_name[DATABASE_NAME_MAX + 1]; /* before that rename */
    bool has_content;
    bool is_guessed; /* `head` was taken from a record that may have been rejected */
    void *data;      /* the user's, who frees it */
};

/* Begins as zeros but for `cluster`, and then knows no database. */
struct ledger {
    struct vid cluster;
    bool is_complete;   /* it was begun from a snapshot, so a database that it does not know does not exist */
    struct account *at; /* by ascending id */
    size_t n, room;
};

enum effect {
    EFFECT_NONE,
    EFFECT_CHUNK,  /* the chunk is part of a transaction that may still commit */
    EFFECT_COMMIT, /* it is the last one, and the transaction commits */
    EFFECT_CREATE,
    EFFECT_DROP,
    EFFECT_RENAME, /* of the accounts whose `renamed_at` is the record's index. A directory's may have none */
};

int ledger_begin(struct ledger *l, const struct manifest *m, struct err *e);
void ledger_free(struct ledger *l);

/* An account stays where it is until the next ledger_follow. NULL: there is none. */
struct account *ledger_find(const struct ledger *l, uint64_t id);

/* For an id that has none yet. NULL: out of memory. */
struct account *ledger_open_account(struct ledger *l, uint64_t id);

/* Takes the next record. *account is set unless the effect is EFFECT_NONE or EFFECT_RENAME. DUST_NOMEM. */
int ledger_follow(
    struct ledger *l, const struct step *step, enum effect *effect, struct account **account, struct err *e);

#endif
