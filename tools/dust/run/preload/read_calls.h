/* read_calls - a program's reads of a database's file (opened.h), and the calls that pass its descriptor to a reader whom this
 * library does not see. Those wait for the whole snapshot. Any thread, outside program_enter. */
#ifndef DUST_TOOLS_PRELOAD_READ_CALLS_H
#define DUST_TOOLS_PRELOAD_READ_CALLS_H

#include <stdbool.h>
#include <stdio.h>

/* Before a descriptor is passed on. False, with errno, if that is to fail. */
bool read_may_pass_on(int fd);

/* As fdopen(fd, "r"). */
FILE *read_open_stream(int fd);

/* The stream's descriptor if that may be a database's, and otherwise -1. */
int read_descriptor_of(FILE *stream);

#endif
