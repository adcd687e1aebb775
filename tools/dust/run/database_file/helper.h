/* helper - how the libraries in a program have a file operation carried out. Each starts the command `dust` for it, because the
 * caller may be a shell between fork() and exec(), where the threads of libdust could not run.
 *
 *   dust HELPER_ARGUMENT OPERATION PATH OTHER NUMBER
 *
 * Standard input is a socket, which gets one `struct helper_answer`, and maybe a descriptor. If the helper cannot be started or
 * dies, there is no answer, and the program's call fails with EIO. This is private: both sides are of the same version.
 *
 * A helper that has started a watcher (staging.h) or a large snapshot (snapshot.h) leaves a process behind, which exits when that ends. */
#ifndef DUST_TOOLS_DATABASE_FILE_HELPER_H
#define DUST_TOOLS_DATABASE_FILE_HELPER_H

#include <stdint.h>

#include "tools/dust/run/database_file/rules.h"

#define HELPER_ARGUMENT "--file-operation"
#define HELPER_WATCHER_NAME "dust-staging"    /* of that process */
#define HELPER_VARIABLE "LIBDUST_RUN_COMMAND" /* the path of the command */

/* The values are the letters on the command line. */
enum helper_operation {
    HELPER_UNLINK = 'u',
    HELPER_RMDIR = 'd',
    HELPER_RENAME = 'r', /* the number is its flags */
    HELPER_LINK = 'l',
    HELPER_TRUNCATE = 't',  /* … the size */
    HELPER_OVERWRITE = 'o', /* … the flags of the open. It answers with a descriptor */
    HELPER_CLOSED = 'c',
    HELPER_SETTLE = 's',   /* the number is an event of pending.h */
    HELPER_SNAPSHOT = 'p', /* … the size above which the answer, a descriptor, is of an unfinished one; or 0 */
    HELPER_CHECKPOINT = 'k',
};

struct helper_answer {
    int error;          /* as in operations.h */
    int fd;             /* -1, or closed on exec */
    uint8_t unused[16]; /* a program that was started before an upgrade expects this size */
};

/* In the command. Returns an exit code. */
int helper_main(int argc, char **argv);

/* In the program. It keeps errno, and takes no lock. The program gets no SIGCHLD, and cannot wait for the helper. */
struct helper_answer helper_ask(enum helper_operation operation, const char *path, const char *other, int64_t number);

#endif
