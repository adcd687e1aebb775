/* kept - the options that stay with a member, in the file app.db-dust/options.
 *
 * The file has a line NAME=VALUE for each option of SCOPE_KEPT that was ever given. There is no file if none was.
 * Every new connection reads it, so a change reaches all processes, but not the connections that are open.
 *
 *   A new member         The file is written before `member`, so no connection finds the member without it.
 *   Two writers at once  flock() on the data directory orders them. Each changes only the options that it was given.
 *   A crash              The file is replaced atomically: a reader finds the old one or the new one.
 *   It cannot be read    The connection is refused: it might record SQL text or read stale data against the user's
 *                        will.
 *   An unknown name      The line is skipped. A later version of dust may have written it.
 *   An older file        Releases before 0.9.0 put "0.3:" before one name. That prefix is ignored.
 *
 * Any thread. */
#ifndef DUST_EXT_MEMBER_KEPT_H
#define DUST_EXT_MEMBER_KEPT_H

#include "ext/member/options.h"

/* Sets the options that are kept in the data directory `dir`, except those that *o has from another source. Returns
 * DUST_CORRUPT, DUST_IO or DUST_NOMEM if the file exists and cannot be used. */
int kept_read(const char *dir, struct start_options *o, struct err *e);

/* Keeps the options that were given for the new member at `path`. Its data directory must exist. */
int kept_create(const char *path, const struct start_options *o, struct err *e);

/* Keeps the options that the environment gives for an existing member. */
int kept_update(const char *dir, const struct start_options *o, struct err *e);

#endif
