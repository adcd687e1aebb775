/* dialog - the texts and the questions of this folder's commands. Main thread only. */
#ifndef DUST_TOOLS_SETUP_DIALOG_H
#define DUST_TOOLS_SETUP_DIALOG_H

#include "tools/dust/cli/command.h"

/* As sqlite3_mprintf, but the text lasts until the command ends. Without memory, it exits: every step can be resumed. */
const char *formatted(const char *format, ...);

/* The word, quoted for a shell. It lasts as long. */
const char *quoted(const char *word);

/* Prints each line of the text, indented. */
void print_indented(const char *text);

/* Asks unless the request has --yes. */
bool is_confirmed(const struct request *r, const char *question);

/* The same, for a command that has to stop without a yes. Returns an exit code. */
int confirm(const struct request *r, const char *question);

#endif
