/* stream_names - the one rule for `-`: it is a standard stream or an error, and never a file. `./-` names the file.
 *
 * Where `-` is a stream, so are /dev/stdin, /dev/stdout, /dev/fd/N, a FIFO and a character device. An int is an exit code. */
#ifndef DUST_TOOLS_DUST_STREAM_NAMES_H
#define DUST_TOOLS_DUST_STREAM_NAMES_H

#include "tools/dust/cli/flag_table.h"

bool stream_is_named(const char *argument);

/* Opens what such an argument names, with O_RDONLY or O_WRONLY. It refuses a terminal. */
int stream_open(const char *argument, int access_mode, int *fd);

/* Refuses `-` as the value of a flag that takes a path. `name` is the flag or its variable. */
int stream_check_value(const struct flag *flag, const char *name, const char *value);

/* Adds the `-` that `dust sql app.db < FILE` has left out. */
void stream_imply_input(struct request *r);

/* Refuses a stream as an argument that cannot be one. */
int stream_check_arguments(const struct request *r);

#endif
