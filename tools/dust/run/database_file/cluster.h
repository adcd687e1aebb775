/* cluster - the steps in the cluster that a file operation is made of. Each opens a connection of its own.
 *
 * They return 0, or an errno value after saying why on stderr. Any thread. */
#ifndef DUST_TOOLS_DATABASE_FILE_CLUSTER_H
#define DUST_TOOLS_DATABASE_FILE_CLUSTER_H

#include "tools/dust/common/member_file.h"
#include "tools/dust/run/database_file/rules.h"

/* What a step returns if the cluster could not be asked, so that it may work later. */
#define CLUSTER_UNAVAILABLE EIO

/* Opens a database that is a member's. Its commits are fenced by the program's lock. */
int cluster_open(const struct file_rules *rules, const char *path, struct member_file *out);

/* Does a majority answer, and does the program still hold its lock? EPERM if it does not. `path` need not exist yet. */
int cluster_confirm(const struct file_rules *rules, const char *path);

/* The same for a path where the program has found no database. EEXIST: the cluster has one, which had not reached this member. */
int cluster_confirm_free(const struct file_rules *rules, const char *path);

/* For an added database whose file was deleted outside `dust run`, and which the program creates again. A single member starts it
 * over. EEXIST: other members have its content, and this one has fetched that. */
int cluster_create_again(const char *path);

/* Says that the program may not replace a database that it has not known of, and returns EEXIST. */
int cluster_refuse_unknown(const char *path);

/* Makes the plain file at this path a database of the cluster. EEXIST: that has another of this name. */
int cluster_import(const struct file_rules *rules, const char *path);

/* `id` may be NULL. It gets the number in the name of the file that is set aside. */
int cluster_drop(const struct file_rules *rules, const char *path, int64_t *id);

/* For an added database, or a directory of them, of the member with this first database. */
int cluster_rename(const struct file_rules *rules, const char *first, const char *from, const char *to);

/* For a failure of the functions in ext/sql/run_api.h. */
int cluster_complain(const char *action, const char *path, const struct err *e);

#endif
