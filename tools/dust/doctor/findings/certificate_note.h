/* certificate_note - tells the doctor when the certificate of this machine's HTTPS server expires. The server keeps a file in the
 * state directory, which counts only while it holds flock() on it. */
#ifndef DUST_TOOLS_DOCTOR_CERTIFICATE_NOTE_H
#define DUST_TOOLS_DOCTOR_CERTIFICATE_NOTE_H

#include <limits.h>
#include <stdint.h>

#define CERTIFICATE_NOTE "certificate"
#define CERTIFICATE_WARNING_S (7 * 24 * 3600)

struct certificate_note {
    int64_t end_s;
    char path[PATH_MAX];
};

#endif
