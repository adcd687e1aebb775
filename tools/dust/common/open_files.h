/* open_files - the files and the listening ports of other processes, as /proc shows them. A process that may not be inspected has
 * none. Any thread. */
#ifndef DUST_TOOLS_COMMON_OPEN_FILES_H
#define DUST_TOOLS_COMMON_OPEN_FILES_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#define PORTS_TEXT_SIZE 128U

/* `link` is the descriptor's path in /proc, and `target` what that points to. False ends the visit. */
typedef bool (*open_file_fn)(void *ctx, const char *link, const char *target);
void open_files_visit(pid_t pid, open_file_fn visit, void *ctx);

/* The same for a process and its first 63 descendants. False ends the visit of one process. */
void open_files_visit_tree(pid_t pid, open_file_fn visit, void *ctx);

/* Returns the flags with which the descriptor was opened, or 0. */
int open_files_flags(const char *link);

/* The same as the first for so many other processes, from the highest id down. The second function tells whose a `link` is. */
void open_files_visit_newest(int n_processes, open_file_fn visit, void *ctx);
pid_t open_files_process(const char *link);

/* It begins as zeros. */
struct ports {
    char text[PORTS_TEXT_SIZE]; /* in ascending order, with spaces between them */
    uint64_t sockets;           /* a checksum of the sockets from which that was made */
    unsigned n_reads;           /* since that has changed */
};

/* Finds the TCP ports on which the process and its descendants listen. Those that the kernel may have chosen are left out. */
void ports_update(struct ports *ports, pid_t pid);

/* Both are such texts. Returns a port that only the first has, or 0. */
unsigned ports_find_missing(const char *expected, const char *found);

#endif
