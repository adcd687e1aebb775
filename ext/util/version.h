/* version - the release number that dust_version() and dust_status report. */
#ifndef DUST_EXT_VERSION_H
#define DUST_EXT_VERSION_H

#define DUST_VERSION_TEXT "0.1.0"

#endif
