/* holder - a process that keeps one member running for `dust run` (tools/run/keeper.h).
 *
 * It opens the database as the program would, and closes the connection again. The member then runs on in this process,
 * or this process stands by to take it over. Unless it archives or serves HTTP, it holds no connection, so the
 * program's last close still makes a checkpoint, and the program may still delete or replace the file.
 *
 *   opening   Tries until it succeeds, and logs each new reason for waiting. SIGTERM ends it at once. With
 *             --restore-if-empty, the first holder tries only once. The holder of a member that several files share
 *             then imports those that exist (run_import.h).
 *   holding   Ends on SIGTERM, with a last upload, a hand-over and a checkpoint, or when the data directory is gone or
 *             replaced. SIGHUP reloads the keys. */
#ifndef DUST_TOOLS_HOLDER_H
#define DUST_TOOLS_HOLDER_H

#include <stdbool.h>
#include <sys/types.h>

#include "tools/dust/command.h"

/* Before the keeper starts: have the holder run the HTTP server with these flags. `r` must stay valid. */
void holder_serve_http(const struct request *r);

/* Will it run an archiver or an HTTP server? */
bool holder_serves(void);

/* A holder_fn. */
_Noreturn void holder_run(const char *path, bool may_create, pid_t keeper, pid_t program, int report_fd);

/* ---- for the supervisor too, which holds its members itself ---- */

/* Registers dust, with its log on stderr. The process must not have a connection yet. */
bool holder_load_dust(void);

/* Starts the member, and prints why it cannot. A file that it creates for a cluster without data is marked as unused
 * (tools/common/unused.h). One thread at a time. */
bool holder_open(const char *path, bool may_create, bool tries_again);

/* Gives the member the keys in DUST_KEYFILE, or prints why not. */
void holder_reload_keys(const char *path);

/* Is the file still marked? It takes the mark away if data has arrived. */
bool holder_keeps_hiding(const char *path);

/* Creates the missing directories above the file. Under root, they take the owner of the one above them. */
void holder_make_directory(const char *path);

#endif
