/* unit_commands - what a unit's own files say about its commands, and the settings that run those under dust with the same meaning.
 * dust's own drop-in is not looked at. The texts are as they are written, because systemd expands them at each start. */
#ifndef DUST_TOOLS_SETUP_UNIT_COMMANDS_H
#define DUST_TOOLS_SETUP_UNIT_COMMANDS_H

#include "tools/dust/setup/unit.h"

#define COMMAND_PREFIXES "-:+!@|"

/* The last value of a setting; empty if it has none. */
const char *unit_own_setting(const struct unit *u, const char *name);

/* The program that a command runs, where systemd would find it. */
const char *unit_program_of(const struct unit *u, const char *command);

/* The number of its KillSignal, or 0 if that is not understood. */
int unit_stop_signal(const struct unit *u);

/* Its commands that stay outside dust, and so also run on the machines that wait. There is a line for each. */
const char *unit_other_commands(const struct unit *u);

/* Returns the settings for the drop-in. `launcher` is the command of dust's that goes before the program, and `is_running` one that
 * succeeds only where the program runs. */
const char *unit_commands_under_dust(const struct unit *u, const char *launcher, const char *is_running);

/* Has the unit a drop-in of dust's that was made from other commands than it has now? */
bool unit_drop_in_is_outdated(const struct unit *u);

/* The text of that drop-in; empty if there is none. */
const char *unit_present_drop_in(const struct unit *u);

#endif
