/* version_mark - a text in libdust.so and libdust-run.so, from which the static command learns their version without loading
 * them. */
#ifndef DUST_TOOLS_PRELOAD_VERSION_MARK_H
#define DUST_TOOLS_PRELOAD_VERSION_MARK_H

#include "ext/util/version.h"

#define VERSION_MARK "@(#)dust library " DUST_VERSION_TEXT

#endif
