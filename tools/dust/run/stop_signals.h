/* stop_signals - sees to it that a program gets a signal to stop once, whether that was sent to `dust run` alone, as by Docker, or
 * to every process, as by systemd. Pure functions, for the launcher; the times are in milliseconds.
 *
 * Nobody can ask whether the program has had a signal. But the launcher is its parent, and nobody has a reason to signal it
 * alone. So it is the witness.
 *
 *   quiet ──`dust run` has the signal──▶ waiting ──the launcher has it too, or has just had it──▶ quiet
 *                                                ──PASS_ON_AFTER_MS pass──▶ it is passed on, quiet
 *
 * Failure cases
 *   - A signal reaches the launcher but not the program, as with `killall /usr/bin/dust`: it is not passed on.
 *     The same signal, sent again a second later, is always passed on.
 *   - The sender pauses for longer than PASS_ON_AFTER_MS between two processes: the program gets the signal twice. */
#ifndef DUST_TOOLS_RUN_STOP_SIGNALS_H
#define DUST_TOOLS_RUN_STOP_SIGNALS_H

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>

#define STOP_SIGNALS 3 /* SIGTERM, SIGINT and SIGQUIT */

/* For one run of the program. It begins as zeros. */
struct stop_signals {
    struct stop_signal {
        uint64_t first_asked_ms, due_ms, witnessed_ms; /* 0: never */
    } each[STOP_SIGNALS];
    bool has_sigterm; /* the program has had one, from anybody */
    bool all_have_sigterm;
};

void stop_signals_add_to(sigset_t *set);

/* `dust run` has received this signal. False: it is not one of the three. */
bool stop_signals_ask(struct stop_signals *s, int number, uint64_t now);

/* The launcher has received this signal. */
void stop_signals_witness(struct stop_signals *s, int number, uint64_t now);

bool stop_signals_are_waiting(const struct stop_signals *s);

/* A signal that has to be sent to the program now, or 0. */
int stop_signals_take_due(struct stop_signals *s, uint64_t now);

/* Has every process of the program been sent a SIGTERM? */
bool stop_signals_reached_all(const struct stop_signals *s, uint64_t now);

#endif
