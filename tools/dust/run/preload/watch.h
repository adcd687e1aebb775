/* watch - keeps a SQLite without dust from writing to a database that is to be replicated, where there is no view. Part of
 * libdust-run. */
#ifndef DUST_TOOLS_PRELOAD_WATCH_H
#define DUST_TOOLS_PRELOAD_WATCH_H

/* dust is now registered in the SQLite library that contains this function. */
void watch_registered_in(void *function);

#endif
