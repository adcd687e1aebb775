/* tenants_history - what the clients of added databases (tenants.h) have been told, and the checks on it.
 *
 * Each database is a list of transactions, and is known by its id, which outlasts the reuse of its name. A
 * replacement of its content begins another list, whose number is that transaction's, and is kept in `user_version`.
 *
 *   - A version is made by an entry that is on the disks of a majority, and has the same parent on every member.
 *   - Of any two reads of a list, one is the beginning of the other. A row is only in the database it was written to.
 *   - An acknowledged row stays at its place, a refused one never appears, and a linearizable read has all rows that were
 *     acknowledged before it began.
 *   - A name has one database at a time. That goes only by a drop or a rename, and is never opened under that name once
 *     this is acknowledged. It comes only by being created or renamed. None is lost.
 *   - A list is never seen once a replacement that began after it was seen is acknowledged. */
#ifndef DUST_TESTS_SIM_TENANTS_HISTORY_H
#define DUST_TESTS_SIM_TENANTS_HISTORY_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/format/vid.h"

#define TENANT_NAMES 7

struct store;

/* Is this the page store of an added database? */
bool tenants_own(const struct store *s);
void tenants_published(const struct vid *id, uint64_t index, const struct vid *parent);

/* A counter that orders the clients' steps. */
uint64_t tenants_now(void);

/* A connection whose open began at `begun` has found this database under that name. */
void tenants_opened(unsigned name, uint64_t id, uint64_t begun);

/* … with this `user_version`. Returns what stands for the list as an `id` below. */
uint64_t tenants_list_seen(uint64_t id, uint64_t version, uint64_t begun);
void tenants_replaced(uint64_t id, uint64_t tx, uint64_t begun);

/* The id is 0 if the drop has certainly had no effect. One that may have had some does not end. */
void tenants_drop_begins(unsigned name);
void tenants_dropped(uint64_t id);

/* Likewise for each name of a rename. `has_moved`: a database that had the name `from` at `begun` has left it. */
void tenants_rename_begins(unsigned from, unsigned to);
void tenants_rename_ends(unsigned from, unsigned to, uint64_t begun, bool has_moved);

/* How many of its rows are acknowledged. */
uint64_t tenants_acknowledged(uint64_t id);

/* A new transaction's number, and what has come of it. A row's place counts from 1. */
uint64_t tenants_begin_write(uint64_t id);
void tenants_write_refused(uint64_t tx);
void tenants_write_acknowledged(uint64_t id, uint64_t place, uint64_t tx);
void tenants_row_read(uint64_t id, uint64_t place, uint64_t tx);

/* At the end: these are the databases of the first n names. */
void tenants_check_last(const uint64_t *ids, unsigned n);

#endif
