/* begin - a database becomes a member: the first of a new cluster, or one that joins (dust_start, dust_join). */
#ifndef DUST_EXT_BEGIN_H
#define DUST_EXT_BEGIN_H

#include "ext/member/registry.h"

/* See registry_start and registry_join. The entry is listed. Under the registry's lock: one at a time. */
int begin_cluster(
    struct sqlite_lib *lib, const char *path, const struct start_options *o, struct hosted **out, struct err *e);
int begin_joined(
    struct sqlite_lib *lib, const char *path, const struct start_options *o, struct hosted **out, struct err *e);

/* Stores the keys in the state directory. If there are none, the member first gets its user's (raft/identity/user_key.h). */
int begin_keep_keys(struct database *db, struct keys *keys, struct err *e);

/* An address of ours. Unless the member is `keyed`, by more than a local key, it has to be on loopback. */
int begin_own_address(const char *text, bool keyed, struct address *a, struct err *e);

/* Are `bind` and `advertise` addresses that a member may have? */
int begin_check_own(const struct start_options *o, struct err *e);

/* Takes the database of a new cluster out of WAL mode and gives it a first page, using the underlying VFS. It calls
 * new_cluster_fill first. With o->is_deferred it does only that, and the rest follows when there is a data directory. */
int begin_prepare(
    struct sqlite_lib *lib, const char *path, const struct start_options *o, bool has_directory, struct err *e);

/* The same without new_cluster_fill. */
int begin_prepare_file(struct sqlite_lib *lib, const char *path, struct err *e);

/* Is this thread inside begin_prepare? The connection that it opens has to stay a plain one. */
bool begin_is_preparing(void);

/* Sets the time limits of a join, or of the wait for a new cluster to form, from the options. */
void begin_set_limits(const struct start_options *o, struct node_options *opt);

#endif
