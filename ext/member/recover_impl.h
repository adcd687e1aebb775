/* What recover.c offers to recover_several.c. */
#ifndef DUST_EXT_MEMBER_RECOVER_IMPL_H
#define DUST_EXT_MEMBER_RECOVER_IMPL_H

#include <sys/types.h>

#include "raft/node/salvage.h"
#include "vfs/disk/unmark.h"
#include "vfs/util/path.h"

#define FORCED_RECOVERY "`dust recover --force` or dust_recover(src, dest, 'force')"

struct recovery {
    struct sqlite_lib *lib;
    char src[PATH_SIZE], dest[PATH_SIZE];
    char name[PATH_SIZE]; /* of the request only: what `dest` is called once it is whole */
    bool has_folder, force, checks_majority;
    bool forgives_log;           /* it may end early, or have a gap */
    bool made_file, made_folder; /* dest's */
    bool log_lost;               /* it could not be read, not all of it */
    unsigned unread;             /* sectors of src that the disk does not give back */
    struct database *db;         /* dest */
    struct member self;
    struct salvage found;

    /* For one of several databases. */
    const struct recovery *log;    /* has the copy of the member's log; NULL: this one has */
    const struct listing *listing; /* NULL for the first database */
    const char *part_name;         /* as for origin_encode */
    bool is_missing;               /* src is not there, or is another file: the log has to have it all */
};

/* Copies the log of r->src into the data directory of r->dest, which exists. */
int recovery_copy_log(struct recovery *r, struct err *e);

/* DUST_REFUSED if a majority of r->found's voters answers. */
int recovery_check_majority(const struct recovery *r, struct err *e);

/* Makes r->dest from r->src and r->log. On failure nothing is left of it. */
int recovery_run_one(struct recovery *r, struct err *e);

/* The same from r->src, a copy that the user has supplied for a database whose own file is gone. */
int recovery_run_from_base(struct recovery *r, struct file_facts *base, struct err *e);

/* Removes what is left of r->dest. */
void recovery_undo(struct recovery *r, struct err *e);

/* recover_several.c: r->src is a directory, or has a label. DUST_NOTFOUND: that names no member that is there. */
int recover_several(struct recovery *r, char said[ERR_TEXT_MAX], struct err *e);

#endif
