/* invitation - the one line that lets another machine join.
 *
 *     dust-invitation-1-   4 hexadecimal digits: the length of the rest   the rest, in base64 for URLs, without padding
 *
 * The rest is a text like a file of flags, and then the first 16 bytes of its BLAKE2b hash. The text has `--key` for each of the
 * cluster's keys, `--archive-secret` for each of the archive's, `--alert`, `--join`, and the flags that are the same on all
 * machines. A reader skips every character that the line cannot have, and all before and after it.
 * So a mail program may wrap, indent and quote it.
 *
 * Invariant: no flag that runs a command travels. A reader refuses one, whoever has made the invitation.
 *
 * Main thread only. */
#ifndef DUST_TOOLS_SETUP_INVITATION_H
#define DUST_TOOLS_SETUP_INVITATION_H

#include <stddef.h>

#include "tools/dust/cli/config_file.h"

#define INVITATION_PREFIX "dust-invitation-"
#define INVITATION_KEY "--key"
#define INVITATION_ARCHIVE_KEY "--archive-secret"

/* Does this flag travel? */
bool invitation_carries(const char *name, const char *value);

/* Is this one of the archive's flags that travel? */
bool invitation_is_for_archive(const char *name);

/* The line lasts until the command ends. NULL: the flags are too long. */
const char *invitation_encode(const struct config *flags);

/* Takes a text of any origin. Returns dust's codes; DUST_AGAIN if the text has no invitation, or only its beginning. */
int invitation_decode(const char *text, size_t size, struct config *out, struct err *e);

/* Reads one from the file, or for "-" from stdin, without echo. Returns an exit code. */
int invitation_read(const char *path, struct config *out);

#endif
