/* bootstrap_file - what a new member has to remember until its cluster has formed (membership/bootstrap.c).
 *
 * The file app.db-dust/bootstrap exists from the first start with bootstrap_expect until the member is up. The empty
 * file app.db-dust/abandoned says that the member in this directory was given up before it ever served a connection, so
 * that whoever finds it may delete the rest.
 *
 * The calls use the disk, and are for one thread at a time for one directory. */
#ifndef DUST_RAFT_IDENTITY_BOOTSTRAP_FILE_H
#define DUST_RAFT_IDENTITY_BOOTSTRAP_FILE_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/util/address.h"
#include "vfs/util/err.h"

struct bootstrap_file {
    uint64_t nonce;  /* random, not 0: names this member until it has an id */
    uint64_t expect; /* its bootstrap_expect */
    bool formed;     /* it has seen a cluster that has formed, and never helps to form another */

    /* Its promise: the only member whose cluster it will help to form. */
    uint64_t founder; /* that member's nonce; 0: no promise */
    uint64_t ballot;  /* 0: that member had begun its cluster already */
    char address[ADDRESS_TEXT_MAX];
};

/* DUST_NOTFOUND: there is none. DUST_CORRUPT, DUST_IO. */
int bootstrap_file_load(const char *dir, struct bootstrap_file *out, struct err *e);

/* Both are durable when they return DUST_OK. */
int bootstrap_file_save(const char *dir, const struct bootstrap_file *f, struct err *e);
int bootstrap_file_remove(const char *dir, struct err *e);

/* Create the file `abandoned`, durably; and look for it. */
int abandoned_mark(const char *dir, struct err *e);
bool abandoned_is_marked(const char *dir);

#endif
