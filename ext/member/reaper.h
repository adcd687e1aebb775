/* reaper - the thread that looks for deleted members while this process has a member without connections. It also ends the
 * attachments that are kept after a last close (added_registry.c).
 *
 * Nothing tells a process that a file was deleted, and a member's own threads cannot stop it.
 *
 *   no thread ──reaper_wake──▶ waiting ──▶ a round ──it asks for another, or reaper_wake was called──▶ waiting
 *                                                  └──otherwise──▶ no thread
 *
 * Invariant: a round begins after each reaper_wake.
 *
 * Failure cases
 *   - No thread can be started: the next reaper_wake tries again. Each start of a member makes a round of its own anyway.
 *   - The process forks: the child has no thread until its own reaper_wake.
 *   - The process exits: the thread is not waited for. The registry makes later rounds do nothing.
 *
 * Any thread. */
#ifndef DUST_EXT_MEMBER_REAPER_H
#define DUST_EXT_MEMBER_REAPER_H

#include <stdbool.h>

/* `round` is always the same function. It returns whether another round is needed. The result is false if there is no thread. */
bool reaper_wake(bool (*round)(void));

void reaper_forked(void);

#endif
