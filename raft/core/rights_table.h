/* rights_table - this member's records of the databases' rights, and how its files follow them. See rights_table.c.
 * Any thread, unless a comment says otherwise. */
#ifndef DUST_RAFT_CORE_RIGHTS_TABLE_H
#define DUST_RAFT_CORE_RIGHTS_TABLE_H

#include "raft/core/database_rights.h"

struct node;

/* ---- lifecycle; event loop thread only ---- */

/* Allocates the state. NULL: out of memory. */
struct rights_table *rights_table_new(void);
void rights_table_deinit(struct node *n);

/* Reads the file `rights`, once the member knows its cluster. */
void rights_table_load(struct node *n);

/* Takes note of the configuration. Returns whether rights are shared: in a cluster of several members, and without --data. */
bool rights_table_update(struct node *n);

/* These members run a release that shares no rights. */
void rights_table_set_old_members(struct node *n, const uint64_t *ids, unsigned count);

/* On the leader: the first database's record for a process that joins. Returns its length, which may be 0. */
size_t rights_table_offer(struct node *n, uint8_t out[RIGHTS_RECORD_MAX]);

/* In that process: gives its first database those rights, before it has a page. */
void rights_table_join(struct node *n, const uint8_t *offer, size_t len);

/* ---- files; these block ---- */

/* Call this before creating the file of a database that another member has added. True: leave it private, because
 * rights_table_settle gives it its rights. */
bool rights_table_expect_file(struct node *n, uint64_t id);

/* Records a change of the file's rights, and makes the file follow its record. The caller knows that it is the database's. */
void rights_table_settle(struct node *n, const struct database_file *file);

/* Would that do nothing? This may be asked of any file. */
bool rights_table_is_settled(struct node *n, const struct database_file *file);

/* Has the member changed the rights of a file that had some? Until that is saved, a restart would take it for the user's change. */
bool rights_table_needs_save(const struct node *n);

/* Writes the file `rights` if that is out of date. One thread at a time. */
void rights_table_save(struct node *n);

/* ---- records ---- */

/* Returns whether that has changed the table. */
bool rights_table_merge(struct node *n, const struct rights_record *record);

/* Equal on two members if their records are. */
uint64_t rights_table_digest(struct node *n);

/* Encodes as many records as fit, of the databases from *next on, and moves *next past them. With `only_news`, it takes those that
 * have changed since the last such call. Returns the length, which is 0 at the end. */
size_t rights_table_encode(struct node *n, bool only_news, uint64_t *next, uint8_t *out, size_t size);
bool rights_table_has_news(const struct node *n);

/* Forgets the databases that are gone. */
void rights_table_prune(struct node *n, bool (*is_gone)(const struct node *n, uint64_t id));

#endif
