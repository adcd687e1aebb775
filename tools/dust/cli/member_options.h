/* member_options - how the options of ext/member/option_table.h get from the command to the library.
 *
 * A flag overrides its variable. Both are checked here, so that an error names what the user typed. Then:
 *
 *   run                           They stay in the request, until launch_plan_export gives them to the program.
 *   serve, start, join, restore   The options of SCOPE_MEMBER go into the URI, and leave the environment together with
 *                                 DUST_DB. The others go into the environment, from where the library keeps some.
 *   the other subcommands         The options of SCOPE_KEPT go into the URI, so that they apply to this command only.
 */
#ifndef DUST_TOOLS_DUST_MEMBER_OPTIONS_H
#define DUST_TOOLS_DUST_MEMBER_OPTIONS_H

#include "ext/member/option_table.h"
#include "tools/dust/cli/command.h"

/* Takes a flag's value. Returns an exit code. */
int member_options_set(struct request *r, const struct member_option *opt, const char *value);

/* Takes the command's own --timeout, which is a busy timeout and has a wider range than the option. */
void member_options_set_timeout(struct request *r, uint64_t ms);

/* Adds the variables, once the command line has been read, and prepares the environment. Returns an exit code. */
int member_options_finish(struct request *r);

/* For `dust run`: goes on as if --join had not been given. */
void member_options_drop_join(struct request *r);

/* Warns that the option has no effect on `where`, if a flag or a variable gives it another value than `usual`. */
void member_options_warn_unless(const struct request *r, const char *name, const char *usual, const char *where);

/* Is this switch on, by its flag or its variable? */
bool member_options_is_on(const struct request *r, const char *name);

#endif
