/* config_flags - what a subcommand takes from the file of --config (config_file.h). Main thread only. */
#ifndef DUST_TOOLS_DUST_CONFIG_FLAGS_H
#define DUST_TOOLS_DUST_CONFIG_FLAGS_H

#include "tools/dust/cli/flag_table.h"

/* Takes a value as if it were on the command line. Returns an exit code. */
typedef int (*take_value_fn)(struct request *r, const struct flag *flag, const char *value);

/* Call it once the command line is read. `run` and `serve` get the flags that neither that nor a variable has. The others get the
 * member's path, if it is missing. For that, they use the machine's only file even without --config. Returns an exit code. */
int config_flags_apply(struct request *r, take_value_fn take);

#endif
