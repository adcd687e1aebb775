/* close_guard - a program that closes all descriptors closes only its own.
 *
 * Servers do that before they execute themselves again, and daemons when they start. dust's threads would go on using the
 * numbers: libuv and nanomsg abort on a closed one, the log would be written into whatever the program opens next, and
 * the host lock would be free while the member runs. Noticing the loss afterwards is too late for all three. Nor can the
 * threads have a table of their own, because SQL threads use the same descriptors and locks.
 *
 * So dust marks what it opens (fd_marking.h), and stands in for the C library's functions (vfs/util/rebind.h):
 *
 *   the process                        close, close_range, closefrom    dup2, dup3 onto a marked descriptor
 *   has not opened a member            unchanged                        unchanged
 *   has opened one                     skip marked ones, and succeed    fail with EBUSY
 *   a forked child, until it uses one  skip marked ones, and succeed    unchanged: it may be preparing an exec
 *   a child of vfork or clone          unchanged                        unchanged
 *
 * Invariants: every marked descriptor is closed on exec. Descriptors 0, 1 and 2 are always the program's.
 *
 * Failure: a call that goes around the C library is not seen. tests/KNOWN-DEFECTS.md has the details. */
#ifndef DUST_EXT_CLOSE_GUARD_H
#define DUST_EXT_CLOSE_GUARD_H

/* Call before this process opens a member. Any thread. */
void close_guard_start(void);

#endif
