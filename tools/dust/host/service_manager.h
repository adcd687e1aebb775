/* service_manager - what this process tells systemd, and asks it. Without systemd, the functions do nothing. */
#ifndef DUST_TOOLS_DUST_SERVICE_MANAGER_H
#define DUST_TOOLS_DUST_SERVICE_MANAGER_H

#include <stdbool.h>
#include <stddef.h>

/* `dust setup` sets it where the unit has a socket for notifications only for dust's sake. */
#define OWN_NOTIFY_VARIABLE "LIBDUST_RUN_OWNS_NOTIFY_SOCKET"

/* Call it before any other thread or child exists. Under OWN_NOTIFY_VARIABLE, it hides the socket from the program, whose
 * STOPPING=1 at a move of the lock would end the whole unit. */
void service_manager_begin(void);

/* The unit whose main process this is, or NULL. */
const char *service_manager_unit(void);

/* Copies the value of a property of that unit. It waits for up to 1.5 s. False: systemd cannot be asked. Any thread. */
bool service_manager_show(const char *property, char *out, size_t size);

/* Is there a socket for notifications? */
bool service_manager_listens(void);

/* As sd_notify(3). Any thread. */
void service_manager_notify(const char *state);

/* Sets the line that `systemctl status` shows. An unchanged one is not sent again. Main thread only. */
void service_manager_set_status(const char *text);

/* Is this the main process of a unit that systemd is stopping in order to start it again? It waits for up to 1.5 s. If systemd
 * cannot be asked, the answer is no, and the log says why. */
bool service_manager_is_restarting(void);

#endif
