/* tuning - the settings of a member's background work: checkpoints by age, and the scrub.
 *
 * Each is a URI parameter and an environment variable. The parameter wins. The variables apply to every member that the
 * process hosts, whether or not it matches DUST_DB. */
#ifndef DUST_EXT_MEMBER_TUNING_H
#define DUST_EXT_MEMBER_TUNING_H

#include "vfs/db/database.h"

/* Sets each setting in *o from its variable, or to its default if the variable is unset, empty or invalid. */
void tuning_init(struct database_options *o);

/* Returns DUST_MISUSE if one of the variables has an invalid value. */
int tuning_check_environment(struct err *e);

/* Sets the setting with this parameter name. DUST_MISUSE: the value is invalid. DUST_NOTFOUND: there is no such
 * setting, and *e is unchanged. */
int tuning_set(struct database_options *o, const char *parameter, const char *value, struct err *e);

#endif
