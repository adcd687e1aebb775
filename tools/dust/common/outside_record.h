/* outside_record - what `dust run --data` last left in a directory, kept outside it, where a restore does not reach
 * (tools/dust/run/pause/README.md).
 *
 * It is a small text file, whose name comes from the host's name and the directory's path. It lies in the first of these folders that
 * this user can write, and that is not replicated:
 *
 *     $XDG_STATE_HOME/dust
 *     /var/lib/dust-state/UID     if it exists. `dust setup` creates it, and so does root if it has no home
 *     $HOME/.local/state/dust
 *     $STATE_DIRECTORY/.dust      of a systemd unit
 *
 * Root also finds the record of the directory's owner in the second.
 *
 * Failure cases
 *   - There is no such folder, or the record is missing or garbled: that proves nothing.
 *   - Its folder has become read-only: it is ignored, because it could not be kept true.
 *
 * `first` is the member's first database, with its real path. The functions block. Any process, but only `dust run` saves. */
#ifndef DUST_TOOLS_COMMON_OUTSIDE_RECORD_H
#define DUST_TOOLS_COMMON_OUTSIDE_RECORD_H

#include <limits.h>

#include "tools/dust/common/pause_record.h"
#include "vfs/format/vid.h"

#define SYSTEM_STATE_DIRECTORY "/var/lib/dust-state"

struct outside_record {
    char folder[PATH_MAX]; /* where it is kept */
    struct vid cluster;
    uint64_t member;
    uint64_t starts;         /* of that member */
    uint64_t serial;         /* see put_back.h */
    uint64_t identity;       /* of the state directory */
    bool has_archive;        /* an archive has accepted this machine's data, or may at any moment */
    bool may_continue;       /* a new cluster here may go on in the archive: see record_keeper.h */
    bool is_final;           /* `dust run` has stopped in order */
    bool has_databases;      /* of the application */
    unsigned n_other_voters; /* they come first in the list of the others */
    unsigned majority;       /* of all voters */
    struct pause_peers peers;
};

/* False: there is none. */
bool outside_record_load(const char *first, struct outside_record *out);

/* Chooses the folder for a new record, and creates it. `replicated` has paths, with a line break after each. False: there is none. */
bool outside_record_choose_folder(const char *first, const char *replicated, char out[PATH_MAX]);

/* Saves it durably. */
int outside_record_save(const char *first, const struct outside_record *record, struct err *e);

/* For a directory that no longer is a member's, on purpose. */
void outside_record_forget(const char *first);

const char *outside_record_path(const char *first, const struct outside_record *record, char out[PATH_MAX]);

#endif
