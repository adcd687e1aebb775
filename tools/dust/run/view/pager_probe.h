/* pager_probe - reads from the program's memory what SQLite's calls do not show in time: whether another call will follow
 * the last write of a commit, and which other databases the transaction has changed. The buffer of a page that is being
 * written leads to both. That of a rollback's write leads nowhere. Any thread. */
#ifndef DUST_TOOLS_VIEW_PAGER_PROBE_H
#define DUST_TOOLS_VIEW_PAGER_PROBE_H

#include "tools/dust/run/view/caller.h"

/* SQLite's state for one database of one connection. */
struct pager {
    bool is_exclusive; /* PRAGMA locking_mode */
    bool has_journal;  /* PRAGMA journal_mode is not OFF */
    bool flushes;      /* PRAGMA synchronous is not OFF */

    const struct caller *caller;
    size_t width;            /* of a pointer */
    uint64_t base;           /* from which pointers count */
    uint64_t address, cache; /* pointers */
};

struct pager_transaction {
    unsigned n_atomic;   /* replicated databases with a durable journal that it has changed by more than a first page */
    bool is_maintenance; /* it is one ANALYZE or the like; only known if n_atomic is above 1 */
    bool has_super_journal;
};

#define PAGER_ANY_PAGE 0U /* for a page whose number is not known */

/* For a caller that writes this page from the buffer in its second argument. False: the structures are not known. */
bool pager_probe(struct pager *out, const struct caller *c, size_t page_size, uint64_t pgno);

/* All zeros if the structures are not known. With `counts_wal`, it answers as if each WAL were a rollback journal. */
struct pager_transaction pager_probe_transaction(const struct pager *p, bool counts_wal);

/* For a caller that asks for the write lock, or gives it back unused: has its transaction read already? SQLite then fails at once,
 * whatever the busy timeout. False also if the structures are not found, as in a SQLite that is not compiled from C. */
bool pager_probe_has_read(const struct caller *c);

#endif
