/* version - the release number that dust_version() and dust_status report. */
#ifndef DUST_EXT_VERSION_H
#define DUST_EXT_VERSION_H

/* meson.build defines it from the file VERSION. The fallback is for tools that compile single files without meson. */
#ifndef DUST_VERSION_TEXT
#define DUST_VERSION_TEXT "unknown"
#endif

#endif
