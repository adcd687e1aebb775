/* cells - a model of some values that lie on different pages, to check what a transaction reads of them.
 *
 * A read of a cell does not show which version it came from, because it avoids the row that every transaction changes.
 * So a transaction records its reads and writes in a script, and the script is replayed on the committed states:
 *
 * - When a read that is not provisional returns, one state that is committed by then explains all such reads so far.
 * - When a transaction commits, its parent explains all of its reads.
 * - When COMMIT succeeds for a transaction that only read, one committed state explains all of its reads.
 *
 * The first rule does not depend on whether the uncommitted version that a read has shown aborts later. */
#ifndef DUST_SIM_CELLS_H
#define DUST_SIM_CELLS_H

#include <stdbool.h>
#include <stdint.h>

#define CELLS 5
#define CELL_BEGIN 1099511627776ll /* 2^40: a cell always takes six bytes, so that a write changes only its page */
#define SCRIPT_STEPS 48

/* The first slots are the rows of the table `cell`. */
enum slot { SLOT_COPY = CELLS, SLOT_USER_VERSION, SLOT_VIEW, SLOT_PAGE_COUNT, SLOTS };

enum action {
    ACTION_READ,     /* the slot held `value` */
    ACTION_READ_ODD, /* the lowest bit of the slot was `value` */
    ACTION_ADD,      /* adds `value` to the slot */
    ACTION_SET,      /* sets the slot to `value` */
    ACTION_COPY      /* copies the slot to SLOT_COPY */
};

struct step {
    enum action action;
    int slot;
    int64_t value;
    bool provisional; /* a read that counts only if the transaction commits */
};

struct script {
    uint64_t least; /* the oldest state that the transaction may see */
    unsigned n;
    struct step steps[SCRIPT_STEPS];
};

/* Starts the model with state 0. */
void cells_begin(void);

/* Adds the next state of the history, and checks the reads of the transaction that made it. `script` may be NULL. */
void cells_commit(const struct script *script, uint64_t tx, uint32_t n_pages);

void cells_record(struct script *script, struct step step);

/* A slot that a new version changes, or -1. It prefers the slots that seldom change. `script` may be NULL. */
int cells_changed(const struct script *script, uint32_t n_pages);

/* Does a committed state explain the reads? `all` includes the provisional ones. */
bool cells_committed(const struct script *script, bool all);

/* Ends the run with a violation unless cells_committed(). */
void cells_check(const struct script *script, bool all, const char *how);

#endif
