/* lending - lets `dust exec` run a command beside the program of `dust run --data`, under the same lock.
 *
 * `dust run` listens on a socket in the member's data directory, and tells each borrower how the lock stands.
 *
 *   waiting ──the files are ready on this machine──▶ granted ──the program is stopping──▶ recalled ──it hangs up──▶ gone
 *
 * `dust address` is a borrower of another kind, a keeper. It gets no token, but the terms on which the machine may have the
 * application's addresses (address_loan.h). It hangs up when it has removed them, and so never acts on older terms.
 *
 * Invariants
 *   - A token is lent only between the settling of the files and their last cut, so that cut has the command's files too.
 *   - One process at a time has the socket. It holds a lock on a file beside it.
 *
 * Failure cases
 *   - `dust run` dies: the borrower sees the socket close, and kills its command.
 *   - A borrower does not end in time: `dust run` goes on, and the token fences the command's commits.
 *   - A borrower dies: its launcher kills the command.
 *   - A keeper dies or does not answer: the addresses count as lent until the end of the lease that it was last told.
 *
 * One thread. */
#ifndef DUST_TOOLS_RUN_LENDING_H
#define DUST_TOOLS_RUN_LENDING_H

#include <stdbool.h>
#include <stdint.h>

#define LOAN_GRACE_MS 5000U /* between the SIGTERM and the SIGKILL for a command that is recalled */

struct loan_news {
    uint64_t token;  /* not 0: the command may start */
    uint64_t holder; /* another member that holds the lock, or 0 */
    uint64_t is_recalled;
    uint64_t is_paused; /* a single command may start, but no worker */
};

/* By clock_boot_ms(). All zeros recall the addresses. A keeper tells this message from the one above by its size. */
struct address_terms {
    uint64_t stop_ms;      /* the keeper removes the addresses then */
    uint64_t lease_end_ms; /* the kernel must have done so by then */
};

/* ---- the lender ---- */

/* `first` is the member's first database. A service waits for a single command, such as one of `dust exec` that has taken the
 * lock itself, but not for another service. Returns an exit code. The other functions do nothing without this one. */
int lending_open(const char *first, bool is_service);

/* Accepts new borrowers, and tells all of a change. Call it several times a second. */
void lending_tell(struct loan_news news);

/* A descriptor that is readable while a borrower waits for lending_tell. It is -1 while none can be accepted. */
int lending_listener(void);

/* Is a command that was given the token still running? */
bool lending_has_borrowers(void);

/* Hangs up on those. */
void lending_end_loans(void);

/* Accepts new borrowers, and tells the keepers of a change. */
void lending_lend_address(struct address_terms terms);

/* Is a `dust address` connected? */
bool lending_has_keeper(void);

/* May a keeper still have the addresses, or add them? */
bool lending_has_lent_address(void);

/* The program is not to run again, so another process may become the lender. */
void lending_close(void);

/* ---- the borrower ---- */

/* Returns the socket, or -1 if no process listens. */
int lending_connect(const char *first);

/* Has a process the socket, or is it about to listen on it? */
bool lending_has_lender(const char *first);

enum loan_event { LOAN_QUIET, LOAN_NEWS, LOAN_LENDER_GONE };
enum loan_event lending_receive(int socket, int timeout_ms, struct loan_news *out);

/* ---- the keeper ---- */

/* As lending_connect, but it follows no link to another socket, and does not block. */
int lending_connect_keeper(const char *first);

/* Reads all messages that have come, and gives the newest terms. */
enum loan_event lending_receive_terms(int socket, int timeout_ms, struct address_terms *out);

/* Says that the addresses are gone. The keeper then has to close the socket. */
void lending_return_address(int socket);

#endif
