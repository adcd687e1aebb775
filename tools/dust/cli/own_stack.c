/* The main thread changes its stack instead of starting another thread, because signals, the parent-death signal and
 * /proc/PID all treat the first thread specially. If that is not possible, it goes on with the stack that it has. */
#include "tools/dust/cli/own_stack.h"

#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <ucontext.h>
#include <unistd.h>

#include "vfs/util/thread.h"

static struct {
    int (*run)(int argc, char **argv);
    int argc;
    char **argv;
    ucontext_t context;
} call;

static _Noreturn void run_and_exit(void)
{
    exit(call.run(call.argc, call.argv));
}

static void raise_default_of_threads(void)
{
    pthread_attr_t attributes;
    size_t bytes = 0;

    if (pthread_getattr_default_np(&attributes) != 0) {
        return;
    }
    pthread_attr_getstacksize(&attributes, &bytes);
    if (bytes < THREAD_STACK_USUAL_BYTES && pthread_attr_setstacksize(&attributes, THREAD_STACK_USUAL_BYTES) == 0) {
        pthread_setattr_default_np(&attributes);
    }
    pthread_attr_destroy(&attributes);
}

/* Returns only if it has failed. */
static void run_on_new_stack(void)
{
    void *stack =
        mmap(NULL, THREAD_STACK_USUAL_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);

    if (stack == MAP_FAILED || getcontext(&call.context) != 0) {
        return;
    }
    mprotect(stack, (size_t)sysconf(_SC_PAGESIZE), PROT_NONE); /* an overflow must not reach other memory */
    call.context.uc_stack = (stack_t){.ss_sp = stack, .ss_size = THREAD_STACK_USUAL_BYTES};
    makecontext(&call.context, run_and_exit, 0);
    setcontext(&call.context);
}

void own_stack_run(int (*run)(int argc, char **argv), int argc, char **argv)
{
    struct rlimit limit;

    call.run = run;
    call.argc = argc;
    call.argv = argv;
    raise_default_of_threads();
    if (getrlimit(RLIMIT_STACK, &limit) == 0 && limit.rlim_cur < THREAD_STACK_USUAL_BYTES / 2) {
        run_on_new_stack();
    }
    run_and_exit();
}
