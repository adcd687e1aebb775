/* A forked child inherits nanomsg's state but not its threads. Every call would wait for them for ever, and nanomsg has
 * no function to reinitialize itself. All of its state is reached from its static variables, a few kilobytes.
 *
 *   library loaded ──copy the variables──▶ saved ──first use──▶ in use ──fork, first use in the child──▶ restored
 *
 * The copy is made before dust has used nanomsg. A child that becomes the host process restores it, and leaks what the
 * parent's variables pointed to.
 *
 * Failure case: the application used nanomsg before it loaded dust. The copy is then not the initial state, and a
 * forked child cannot host a member. */
#include "raft/net/nanomsg_fork.h"

#include <dlfcn.h>
#include <link.h>
#include <nanomsg/nn.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define RANGES_MAX 4

static struct {
    struct range {
        uint8_t *at;
        size_t size;
        uint8_t *saved;
    } ranges[RANGES_MAX];
    unsigned n;
    _Atomic pid_t pid; /* the process that last used nanomsg; 0: none yet */
} nanomsg;

static void save_range(uintptr_t from, uintptr_t to)
{
    struct range *r = &nanomsg.ranges[nanomsg.n];

    if (from >= to || nanomsg.n == RANGES_MAX || (r->saved = malloc(to - from)) == NULL) {
        return;
    }
    r->at = (uint8_t *)from;
    r->size = to - from;
    memcpy(r->saved, r->at, r->size);
    nanomsg.n++;
}

/* If this shared object holds nanomsg, save its writable segments, except what the dynamic linker made read-only. */
static int save_object(struct dl_phdr_info *info, size_t size, void *ctx)
{
    uintptr_t code = (uintptr_t)ctx, relro = 0, relro_end = 0, page = (uintptr_t)sysconf(_SC_PAGESIZE);
    bool found = false;

    (void)size;
    for (unsigned i = 0; i < info->dlpi_phnum; i++) {
        const ElfW(Phdr) *h = &info->dlpi_phdr[i];
        uintptr_t at = info->dlpi_addr + h->p_vaddr;

        found = found || (h->p_type == PT_LOAD && code >= at && code < at + h->p_memsz);
        if (h->p_type == PT_GNU_RELRO) {
            relro = at;
            relro_end = (at + h->p_memsz) & ~(page - 1);
        }
    }
    for (unsigned i = 0; found && i < info->dlpi_phnum; i++) {
        const ElfW(Phdr) *h = &info->dlpi_phdr[i];
        uintptr_t at = info->dlpi_addr + h->p_vaddr, end = at + h->p_memsz;

        if (h->p_type != PT_LOAD || (h->p_flags & PF_W) == 0) {
            continue;
        }
        if (relro < end && relro_end > at) {
            save_range(at, relro);
            save_range(relro_end, end);
        } else {
            save_range(at, end);
        }
    }
    return found;
}

/* The self-contained library has nanomsg linked in, with all its variables in the section nanomsg_variables (see
 * tools/dev/packaging/standalone/nanomsg.ld). The linker defines these bounds. In other builds they are null. */
extern uint8_t section_start[] __asm__("__start_nanomsg_variables") __attribute__((weak));
extern uint8_t section_stop[] __asm__("__stop_nanomsg_variables") __attribute__((weak));

__attribute__((constructor)) static void save_nanomsg(void)
{
    Dl_info object, own;

    save_range((uintptr_t)section_start, (uintptr_t)section_stop);
    /* If nanomsg is linked into the same object as dust, that object's segments hold dust's variables too. */
    if (dladdr((void *)nn_socket, &object) != 0 && dladdr((void *)save_nanomsg, &own) != 0 &&
        object.dli_fbase != own.dli_fbase) {
        dl_iterate_phdr(save_object, (void *)nn_socket);
    }
}

void nanomsg_fork_reset(void)
{
    pid_t now = getpid(), was = atomic_exchange(&nanomsg.pid, now);

    for (unsigned i = 0; was != 0 && was != now && i < nanomsg.n; i++) {
        memcpy(nanomsg.ranges[i].at, nanomsg.ranges[i].saved, nanomsg.ranges[i].size);
    }
}
