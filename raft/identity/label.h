/* label - the file `database` in the data directory of an added database. It says which member the database belongs
 * to. The format is described in label.c. These functions block; any thread. */
#ifndef DUST_RAFT_IDENTITY_LABEL_H
#define DUST_RAFT_IDENTITY_LABEL_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/identity/database_name.h"
#include "vfs/format/vid.h"

/* The version that the database file was last brought to by a snapshot transfer, and the one before. With each goes
 * the index up to which it holds the log. */
struct file_note {
    struct vid version, prior_version; /* all zeros: none */
    uint64_t index, prior_index;
};

struct label {
    struct vid cluster;
    uint64_t id;
    struct file_note note;
    struct vid imported;               /* the version that an import has marked the file with; all zeros: none has */
    char name[DATABASE_NAME_MAX + 1];  /* below the member's root directory */
    char first[DATABASE_NAME_MAX + 1]; /* the name of the member's first database there */
};

/* Reads the label in this data directory. DUST_NOTFOUND, DUST_CORRUPT, DUST_VERSION, DUST_IO. */
int label_load(const char *dir, struct label *out, struct err *e);

/* Replaces it, durably. */
int label_save(const char *dir, const struct label *label, struct err *e);

/* Takes bytes of any origin. DUST_CORRUPT, DUST_VERSION. Pure. */
int label_decode(const uint8_t *bytes, size_t len, struct label *out);

/* Does the database at this path have a label? */
bool label_exists(const char *path);

#endif
