/* hand_out - gives the directory to the operator, or takes it back without the operator's changes (README.md). */
#ifndef DUST_TOOLS_PAUSE_HAND_OUT_H
#define DUST_TOOLS_PAUSE_HAND_OUT_H

#include "tools/dust/run/pause/paused_directory.h"

#define APPLICATIONS_DATABASES                                                                                         \
    "FROM temp.dust_databases WHERE id != 0 AND head IS NOT NULL AND name NOT GLOB '" FILE_STORE_PREFIX                \
    "*" FILE_STORE_SUFFIX "'"
/* A new leader takes a member for up until it has been silent for a while, so only those count that have reported. */
#define OTHERS_HAVE_MAJORITY                                                                                           \
    "SELECT 2 * sum(id != dust_id() AND state = 'up' AND id IN (SELECT id FROM temp.dust_health)) > count(*) "         \
    "FROM temp.dust_members WHERE role = 'voter'"

/* Asks the member for its addresses and those of the others. */
void hand_out_note_peers(sqlite3 *member, const char *first, struct pause_peers *peers);

/* Begins a record with the application's databases. Unless they are to be handed out, it is an inherited one. */
int hand_out_begin_record(struct paused_directory *p, bool is_handed_out);

/* Replaces each database with a plain copy, and leaves the record open. After a failure there is no record, or one that
 * is to be discarded. */
int hand_out(struct paused_directory *p);

/* For a member that has joined during the pause: opens the directory as the operator has left it, without the databases
 * that the member has fetched. A further call lists the cluster's databases anew. */
int hand_out_inherit(struct paused_directory *p);

/* The same before the member starts, with the record that the caller has. */
int hand_out_as_found(struct paused_directory *p);

/* Deletes the untouched copies and the record. File replication then sets aside whatever differs from the cluster's
 * data, and that lets the databases move back. */
int hand_out_discard(struct paused_directory *p);

#endif
