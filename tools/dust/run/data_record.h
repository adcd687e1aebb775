/* data_record - the settings of the last `dust run --data` on this machine, which `dust exec` uses too. They are a file in the
 * member's data directory, which belongs to the user of that `dust run`. `first` is the member's first database. */
#ifndef DUST_TOOLS_RUN_DATA_RECORD_H
#define DUST_TOOLS_RUN_DATA_RECORD_H

#include <sys/stat.h>

#include "tools/dust/run/launch_plan.h"

/* A failure only keeps `dust exec` from running, and is logged. */
void data_record_save(const struct launch_plan *plan, const char *first);

/* Reads the record, and gives the request the flags that are in it. *owner gets the file's status. False: there is none. */
bool data_record_load(const char *first, struct request *r, struct stat *owner);

/* Was this the directory of that `dust run --data`? */
bool data_record_has_directory(const char *first, const char *directory);

/* Replaces what the plan has made of those flags by the directories and exclusions that the record has. A record that is
 * not trusted can only exclude. */
void data_record_apply(struct sync_settings *settings, bool is_trusted);

#endif
