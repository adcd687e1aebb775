/* companion - a further unit on the data of a service that is set up, such as a worker or a timer's job. It only gets a drop-in, which
 * puts `dust exec` before its command. Main thread only. */
#ifndef DUST_TOOLS_SETUP_COMPANION_H
#define DUST_TOOLS_SETUP_COMPANION_H

#include "tools/dust/setup/installation.h"

/* Returns the directory if this `dust setup` is about such a unit, and otherwise NULL. */
const char *companion_data(const struct installation *in);

/* Writes the drop-in, or deletes it for --undo. Returns an exit code. */
int companion_set_up(struct installation *in, const char *data);

/* When the machine leaves: takes the drop-in from each such unit. Those go on only where the data stays in use. */
void companions_undo(const char *data, bool keeps_data);

#endif
