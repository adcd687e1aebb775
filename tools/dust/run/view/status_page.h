/* status_page - shared memory by which a dynamically linked program knows that a call on a view need not be trapped.
 *
 * libdust-retry.so (shortcut.c) maps a view's status page, and the first page of the member's page store, for reading. It gets
 * both with a trapped fcntl of its own. The view is *current* if `shown` is the newest version in that store, and the
 * read lease there covers a read. The member
 * changes the store before it acknowledges a commit, so a reader that begins after that is trapped, and the view catches up.
 *
 *   closed or not current ◀──▶ current ──another host process──▶ a new epoch, and the program maps the new store
 *
 * Invariants
 *   - `shown` is 0 before `epoch` changes, and a program reads `shown` first.
 *   - `shown` is 0 whenever the view has to see readers' locks for another reason.
 *   - A transaction's first write, and the write that completes its commit frame, are always trapped. Others may go straight
 *     into the WAL, where the commit finds them.
 *
 * Failure cases
 *   - The program cannot map one of the two, or has inherited the descriptor (lockers.h): its calls are trapped.
 *   - The view is closed, and the number of its file is used again: the old status page says that it is closed. */
#ifndef DUST_TOOLS_VIEW_STATUS_PAGE_H
#define DUST_TOOLS_VIEW_STATUS_PAGE_H

#include <stdatomic.h>
#include <stdint.h>

#include "vfs/paths/untrapped.h"

/* Which half of a frame in the WAL a transaction writes first (wal_mode.c). */
enum frame_order { FRAME_ORDER_UNKNOWN, FRAME_HEADER_FIRST, FRAME_PAGE_FIRST };

struct status_page {
    _Atomic uint64_t shown;
    _Atomic uint32_t epoch;
    _Atomic uint32_t flags;
    uint32_t newest_at, ended_at, lease_at; /* as in vfs/store/head_page.h */
    uint64_t device, inode;                 /* of the member's file */
    uint64_t wal_inode;                     /* of the private WAL */
    _Atomic uint32_t frame_page_size;       /* 0: every write to the WAL has to be trapped */
    _Atomic uint32_t frame_order;           /* of the transaction that is writing */
};

enum {
    STATUS_PAGE_OPEN = 1,
    STATUS_PAGE_WHOLE = 2,    /* the copy is */
    STATUS_PAGE_ROLLBACK = 4, /* the journal mode */
};

/* A command of fcntl, which returns a new descriptor of one of these. */
#define F_GET_SHARED 0x64757374
enum { SHARED_STATUS_PAGE, SHARED_STORE };

/* The number of the lowest descriptor that can be a view's. */
#define FIRST_DESCRIPTOR_VARIABLE "LIBDUST_RUN_FIRST_DESCRIPTOR"

#endif
