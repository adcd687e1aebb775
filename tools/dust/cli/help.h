/* help - the text of `dust help` and of --help. */
#ifndef DUST_TOOLS_DUST_HELP_H
#define DUST_TOOLS_DUST_HELP_H

#include <stdio.h>

#include "tools/dust/cli/command.h"

void help_all(FILE *out);
void help_one(const struct command *c, FILE *out);

/* `dust completion`. Returns an exit code. */
int run_completion(struct request *r);

#endif
