/* archive_library - loads libdust-archive.so, and gives it what it needs from the command. */
#ifndef DUST_TOOLS_ARCHIVE_LIBRARY_H
#define DUST_TOOLS_ARCHIVE_LIBRARY_H

#include "tools/dust/archive/core/module.h"

/* Loads it, and checks the URLs. Returns an exit code. */
int archive_library_load(const char *const *urls, unsigned n_urls, const struct archive_module **out);

/* Gets the private functions of libdust. Returns an exit code. */
int archive_library_api(const struct archive_api **out);

/* Complains about a failure with this archive. Returns the exit code. */
int archive_complain(const char *url, const struct err *e);

/* A progress_fn for stderr: one changing line on a terminal, and otherwise a line every few seconds. */
void archive_show_progress(const char *what, uint64_t done, uint64_t total);

/* Removes that line from a terminal, before something else is printed. */
void archive_clear_progress(void);

/* Removes that line, and logs a warning. */
void archive_warn(const char *line);

/* The threads that download call it, and so it leaves the progress line alone. */
void archive_warn_of_wait(const char *line);

/* Removes that line, and prints this one at once. */
void archive_say(const char *line);

#endif
