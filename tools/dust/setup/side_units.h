/* side_units - the units that run beside the service, in processes of their own.
 *
 *     dust-NAME-address.service   `dust address`, as root, so that the application gains no privilege
 *     dust-NAME-alert.service     `dust doctor --alert`, as the application's user. It outlives a `dust run` that dies
 *
 * The files of the set-up say which of them there are to be, so a second `dust setup` also removes one. The functions return exit
 * codes. Main thread only. */
#ifndef DUST_TOOLS_SETUP_SIDE_UNITS_H
#define DUST_TOOLS_SETUP_SIDE_UNITS_H

#include "tools/dust/setup/installation.h"

enum side_unit { SIDE_ADDRESS, SIDE_ALERT, SIDE_UNITS };

/* For the plan. */
void side_units_print(const struct installation *in);

/* Without systemd, the operator's service manager has to run their commands. */
void side_units_print_commands(const struct installation *in);

/* Writes and restarts the unit, or removes it. */
int side_unit_update(const struct installation *in, enum side_unit which);

int side_units_remove(const struct installation *in);

/* True if the service has a target for alerts but no unit to send them, as after copying /etc/dust to a new machine. */
bool side_units_lack_alerts(const struct unit *service);

#endif
