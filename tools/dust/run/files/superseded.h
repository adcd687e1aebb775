/* superseded - after a change of the name in --lock, a member has two stores of the same directory. Only the later one is current. */
#ifndef DUST_TOOLS_FILE_REPLICATION_SUPERSEDED_H
#define DUST_TOOLS_FILE_REPLICATION_SUPERSEDED_H

/* Both are the indexes of saved stores (export.h) in one directory. If `other` has had a later holder, `store` gives up the
 * directories that overlap with its own, so that they are not written out. It says so. Returns an exit code. */
int superseded_withdraw(const char *store, const char *other);

#endif
