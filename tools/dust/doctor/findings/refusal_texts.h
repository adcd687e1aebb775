/* refusal_texts - what the log and the doctor say of each kind of vfs/paths/refusals.h. Any thread. */
#ifndef DUST_TOOLS_DOCTOR_REFUSAL_TEXTS_H
#define DUST_TOOLS_DOCTOR_REFUSAL_TEXTS_H

#include "tools/dust/doctor/findings/finding_list.h"
#include "vfs/paths/refusals.h"

struct refusal_text {
    enum finding_check check;
    const char *problem; /* a format for the database's path */
    const char *remedy;
};

/* Returns NULL unless the member whose first database is `first` has this trouble now. */
const struct refusal_text *refusal_find(const char *first, enum refusal_kind kind, struct refusal *out);

#endif
