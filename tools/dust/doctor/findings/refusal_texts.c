#include "tools/dust/doctor/findings/refusal_texts.h"

#include <string.h>
#include <unistd.h>

#include "vfs/paths/path_kind.h"

#define CONFLICTS "Transactions on %s often get \"database is locked\", because they read before they write"
#define OTHER_BUILD                                                                                                    \
    "dust needs SQLite 3.31 or later, without encryption, and with its usual VFS. If that is not the system's "        \
    "libsqlite3, it also needs Linux 5.19, and no --trap none. Until then, --files-exclude 'NAME*' keeps the "         \
    "database and its journals on one machine, where a failover loses them"

static const struct refusal_text texts[REFUSAL_KINDS] = {
    [REFUSAL_CONFLICT] = {CHECK_WRITE_CONFLICTS, CONFLICTS,
        "Add --transactions auto to `dust run`, or have the program use BEGIN IMMEDIATE"},
    [REFUSAL_CONFLICT_IN_VIEW] = {CHECK_WRITE_CONFLICTS, CONFLICTS,
        "Have the program use BEGIN IMMEDIATE for transactions that write. Many drivers have a setting for that. "
        "--transactions has no effect in the view, which a program with its own SQLite needs"},
    [REFUSAL_ATTACHED] = {CHECK_ATTACHED_DATABASES, ATTACHED_PROBLEM, ATTACHED_REMEDY},
    [REFUSAL_UNKNOWN_SQLITE] = {CHECK_UNKNOWN_SQLITE,
        "The program's SQLite may not write to %s, because dust cannot replicate that as a database", OTHER_BUILD},
    [REFUSAL_UNSEEN_COMMITS] = {CHECK_UNKNOWN_SQLITE,
        "Commits to %s do not wait for a majority, so a failover can lose them. dust does not see the SQLite that "
        "makes them",
        "Run any other program than the application with `dust exec`. " OTHER_BUILD},
};

const struct refusal_text *refusal_find(const char *first, enum refusal_kind kind, struct refusal *out)
{
    const struct refusal_text *text = &texts[kind];

    if (text->problem == NULL || !refusals_read(first, kind, out)) {
        return NULL;
    }
    if (text->check == CHECK_UNKNOWN_SQLITE && access(out->database, F_OK) != 0) {
        return NULL;
    }
    if (kind == REFUSAL_UNSEEN_COMMITS && path_has_state(out->database, strlen(out->database))) {
        return NULL; /* it has become a database */
    }
    return text;
}
