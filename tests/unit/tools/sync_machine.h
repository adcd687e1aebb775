/* sync_machine - machines for the tests of tools/dust/run/files, in one process. Each has a directory `data` and a manifest. They share one
 * plain SQLite file as the store, in place of a replicated one. */
#ifndef DUST_TESTS_UNIT_TOOLS_SYNC_MACHINE_H
#define DUST_TESTS_UNIT_TOOLS_SYNC_MACHINE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tools/dust/run/files/agreement.h"
#include "tools/dust/run/files/cut.h"

#define N_MACHINES 3
#define SYNC_TEST(name) cmocka_unit_test_setup_teardown(name, machines_set_up, machines_tear_down)

struct machine {
    struct sync sync;
    struct sync_settings settings;
    struct agreement agreement;
    struct cut cut;
    bool is_holder;
};

extern struct machine *machines;

/* The working directory has a folder for each machine, named by its index. Root gives up its right to read any file. */
int machines_set_up(void **state);
int machines_tear_down(void **state);

/* As a restart of `dust run`. The directories are relative to the machine's folder. `exclusion` may be NULL. */
void machine_start(struct machine *m, const char *directory, const char *exclusion);

/* Runs a script in the machine's `data`, which has to succeed. The second function only returns whether it has. */
void machine_shell(const struct machine *m, const char *script);
bool machine_test(const struct machine *m, const char *script);

/* Takes the lock, and stores the first version. */
void machine_hold(struct machine *m);

/* Makes a cut, and returns the bytes that the process has read for it. */
uint64_t machine_cut(struct machine *m);

/* Writes the store's version out, and scans. */
void machine_follow(struct machine *m);

/* The size of the stored entry for this path below the first directory, or -1. */
int64_t machine_stored_size(struct machine *m, const char *path);

/* Has the standby the same files as the holder? */
bool machines_are_equal(const struct machine *holder, struct machine *standby);

#endif
