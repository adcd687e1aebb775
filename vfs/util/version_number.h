/* version_number - a version of dust as one number, as it travels between members and between processes. Pure functions. */
#ifndef DUST_VFS_UTIL_VERSION_NUMBER_H
#define DUST_VFS_UTIL_VERSION_NUMBER_H

#include <stdint.h>
#include <stdlib.h>

/* meson.build defines it from the file VERSION. The fallback is for tools that compile single files without meson. */
#ifndef DUST_VERSION_TEXT
#define DUST_VERSION_TEXT "0.0.1"
#endif

/* The oldest release that this one runs beside. */
#define PREVIOUS_RELEASE "0.8.0"

#define UPGRADE_ADVICE                                                                                                 \
    "Upgrade through " PREVIOUS_RELEASE ", one member at a time, or stop all members and upgrade them together"

#define VERSION_PART_BITS 10U
#define VERSION_PART_MASK ((1U << VERSION_PART_BITS) - 1)

/* Packs the three parts of a text such as "0.9.0". A later version has a higher number. */
static inline uint32_t version_number(const char *text)
{
    uint32_t number = 0;

    for (unsigned i = 0; i < 3; i++) {
        char *end;
        uint32_t part = (uint32_t)strtoul(text, &end, 10);

        number = number << VERSION_PART_BITS | (part & VERSION_PART_MASK);
        text = *end == '.' ? end + 1 : end;
    }
    return number;
}

#endif
