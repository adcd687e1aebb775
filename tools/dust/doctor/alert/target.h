/* target - delivers a message to the URL or the command of --alert.
 *
 * A URL gets one form of request, whoever serves it. Slack and Mattermost show the field `text` of its JSON, and ignore the rest. ntfy
 * shows the fields `title` and `message`, because headers name them as a template. No header has a user's text.
 *
 * A command gets the message on stdin, and its parts in the variables ALERT_KIND, ALERT_APPLICATION, ALERT_MACHINE, ALERT_TITLE and
 * ALERT_TEXT. It has delivered the message if it exits with 0.
 *
 * The target may hold a secret, so nothing here repeats more of it than a URL's host. Main thread only. */
#ifndef DUST_TOOLS_ALERT_TARGET_H
#define DUST_TOOLS_ALERT_TARGET_H

#include "tools/dust/cli/command.h"
#include "tools/dust/doctor/alert/message.h"
#include "vfs/util/err.h"

/* If it is set, `dust doctor --alert` only sends a test. */
#define ALERT_TEST_VARIABLE "LIBDUST_ALERT_TEST"

/* Checks the form of a target, and makes it the one that alert_deliver uses. It must stay valid. Returns an exit code. */
int alert_check_target(const char *target);

/* Checks the target, and sends it one message. Returns an exit code, and has complained of the cause. */
int alert_send_test(const char *target, const char *application);

/* The name of the request's --config, or else of its member's directory or database. */
const char *alert_application(const struct request *r);

const char *alert_machine(void);
const char *alert_kind_name(enum alert_kind kind);

/* It takes at most ALERT_DELIVERY_MS. */
bool alert_deliver(const char *application, enum alert_kind kind, const char *text, char why[ERR_TEXT_MAX]);

#endif
