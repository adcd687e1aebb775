/* mappings - lists the files that a process has mapped as shared. A store into such a mapping changes the file, and the kernel
 * reports that to nobody. It takes no lock and allocates nothing. Any thread. */
#ifndef DUST_TOOLS_DATABASE_FILE_MAPPINGS_H
#define DUST_TOOLS_DATABASE_FILE_MAPPINGS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/types.h>

struct mapping {
    uint64_t start, end;
    uint64_t device, inode;
    bool is_writable;
    const char *path; /* empty if it is very long */
};

/* Opens the list of a process, or of this one with 0. Returns -1 if it cannot. */
int mappings_open(pid_t process);

/* Visits the mappings by address until `visit` returns false, and closes the list, which may be -1. Returns whether all were visited. */
bool mappings_visit(int list, bool (*visit)(const struct mapping *m, void *ctx), void *ctx);

/* The status of the mapped file, as far as it can be found. */
void mapping_describe(const struct mapping *m, struct stat *out);

#endif
