/* stop - makes SIGTERM and SIGINT end the command within a second, whatever it waits for, except for a last upload.
 *
 * Both signals are blocked in all threads, and one thread of this module takes them. That also works in process 1 of a
 * container, where the kernel drops signals that have no handler. What a signal does depends on the state:
 *
 *   at once     The initial state. The process ends. A member survives that at any point, as it survives a crash.
 *   orderly     The main thread is told, and cleans up. That may need the cluster, so the process ends anyway as soon
 *               as the member is found not to be ready, which is first checked STOP_CHECK_MS after the signal.
 *               An archiver's last upload needs no cluster, and is waited for even then.
 *   finishing   The main thread has only local work left, such as a checkpoint, and is left to finish it.
 *
 * SIGHUP never ends a process that runs a member or an archiver for others. It is noted, in any state, and the main
 * thread reloads when it next waits. For any other command it is one more signal to stop, unless it is ignored, as under
 * nohup. */
#ifndef DUST_TOOLS_STOP_H
#define DUST_TOOLS_STOP_H

#include <stdbool.h>
#include <stdint.h>

enum {
    STOP_SERVICE = 1,       /* it exits with a status when it is stopped; any other command dies of the signal */
    STOP_ALWAYS_SIGINT = 2, /* or else SIGINT stays ignored if it is, as in a script's background job */
    STOP_SIGHUP_RELOADS = 4,
    STOP_NO_SIGNALS = 8 /* the caller takes them itself, and uses the next three functions */
};

/* As if the signal, or SIGHUP, had come. Any thread. */
void stop_request(int number);
void stop_request_reload(void);

/* For a process that is about to end without an orderly stop: saves and cleans up. Returns an exit code. Any thread. */
int stop_rescue(void);

/* Call this before any other thread exists. Returns false if the thread cannot be created. */
bool stop_init(unsigned manner);

/* Have stop_wait call `reload` after a SIGHUP, also after one that came earlier. */
void stop_on_sighup(void (*reload)(void));

/* If a signal ends a service at once, its exit status is what `status` returns, on another thread. */
void stop_exit_with(int (*status)(void));

/* Enter the state "orderly". `path` is the member's database, and must stay valid. */
void stop_orderly(const char *path);

/* Have `step` called, on another thread, if a signal ends the process at once. */
void stop_before_ending(void (*step)(void));

/* Have `save` called, on another thread, before a signal ends an orderly stop early. It must return in a limited time, with
 * the exit status. */
void stop_save_with(int (*save)(void));

/* When the signal for an orderly stop came, by clock_ms(); 0: none has. Any thread. */
uint64_t stop_requested_ms(void);

/* Enter the state "finishing". */
void stop_finishing(void);

/* The signal that has asked for an orderly stop, or 0. Any thread. */
int stop_requested(void);

/* Reaps the children of the main thread that have exited, which include the orphans that come to process 1 or to a subreaper.
 * Other threads keep their children. stop_wait does this in process 1. */
void stop_reap_orphans(void);

/* Wait up to `ms` for such a signal, and return as stop_requested does. One thread at a time. */
int stop_wait(int ms);

#endif
