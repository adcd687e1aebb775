/* thread - threads of our own in somebody else's program. Signals are the program's: it may have blocked them to wait
 * for them (sigwait, signalfd), and one that a thread of ours took would end it, or run its handler where it does not
 * expect that. */
#ifndef DUST_VFS_THREAD_H
#define DUST_VFS_THREAD_H

#include <pthread.h>
#include <signal.h>

/* As pthread_create; the thread, and those that it begins, take no signals. */
static inline int thread_begin(pthread_t *thread, void *(*run)(void *), void *arg)
{
    sigset_t all, before;
    int rv;

    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    rv = pthread_create(thread, NULL, run, arg);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return rv;
}

#endif
