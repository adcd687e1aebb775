/* thread_locals - gives each coroutine its own copy of the program's _Thread_local variables. */
#ifndef DUST_SIM_THREAD_LOCALS_H
#define DUST_SIM_THREAD_LOCALS_H

#define THREAD_LOCALS_MAX 256

struct thread_locals {
    unsigned char bytes[THREAD_LOCALS_MAX];
};

/* Fills in the values with which a new thread starts. */
void thread_locals_init(struct thread_locals *t);

/* Exchanges `t` with the variables. The scheduler calls this before and after each slice. */
void thread_locals_swap(struct thread_locals *t);

#endif
