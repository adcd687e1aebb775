/* salvage - what one member's folder holds, without its cluster: for when a majority is lost for good.
 *
 * Nothing runs: no thread, no peers, no election. The log is read, and every transaction in it is put into effect by the
 * one rule on top of app.db, agreed or not; for whoever could tell which of the last ones were is gone. */
#ifndef DUST_RAFT_SALVAGE_H
#define DUST_RAFT_SALVAGE_H

#include "raft/identity/label.h"
#include "raft/identity/member.h"
#include "raft/storage/listing.h"
#include "raft/storage/names_file.h"
#include "vfs/db/database.h"

#define SALVAGE_OTHERS_MAX 32

struct salvage {
    uint64_t entries;      /* of the log that were put into effect beyond app.db */
    struct head_info head; /* what the page store is at now */
    uint64_t last_index,
        last_term;    /* of the log: of several members, the one with the highest term, then index, has most */
    unsigned voters;  /* in the configuration that the log ends with */
    bool is_voter;    /* this member is one */
    bool unreadable;  /* the log, or a part of it */
    bool has_gap;     /* a forgiving read has skipped a corrupt part of the log */
    unsigned n_added; /* databases that the log ends with, besides the first */
    unsigned n_file_stores; /* among those */
    unsigned n_others;
    char others[SALVAGE_OTHERS_MAX][ADDRESS_TEXT_MAX]; /* the addresses of the other voters */
};

/* Read the log of the member whose database is open and laid out, and put it into effect in db's page store. Its folder
 * is changed as by a start. forgiving: a corrupt part of the log is skipped if the file has it, and otherwise ends the
 * replay. Blocking. DUST_CORRUPT, DUST_IO, DUST_NOMEM, …: with what is wrong; if out->unreadable is set, nothing has been
 * put into effect. */
int salvage_run(struct database *db, const struct member *self, bool forgiving, struct salvage *out, struct err *e);

/* The same for any database of the member. `holder` has the log in its data directory, and needs no file. `target` gets
 * the transactions, and is the first database if `label` is NULL. */
int salvage_database(struct database *holder, struct database *target, const struct label *label,
    const struct member *self, bool forgiving, struct salvage *out, struct err *e);

/* Applies the log to a plain copy of an added database, as redo.h says. `database` is from salvage_list. */
int salvage_onto_copy(struct database *holder, const struct member *self, const struct listing *database, int fd, struct salvage *out, struct err *e);

/* Only reads the log. *listings gets out->n_added of them. *name records gets the names that the files of renamed ones may have,
 * and ends with the id 0. The caller frees both, also after a failure. */
int salvage_list(struct database *holder, const struct member *self, bool forgiving, struct salvage *out,
    struct listing **listings, struct stored_name **name_records, struct err *e);

#endif
