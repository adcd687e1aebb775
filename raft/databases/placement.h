/* placement - the files of an added database on this machine: where they are, and how they come and go.
 *
 * The database NAME is the file ROOT/NAME, with a label in its data directory. If something else has that path, it is
 * left alone. The member then keeps a stand-in in its own data directory, so that it still has a copy of everything, and
 * moves that into place when the path is free.
 *
 * The functions block. Any thread, but only one at a time for one name. */
#ifndef DUST_RAFT_DATABASES_PLACEMENT_H
#define DUST_RAFT_DATABASES_PLACEMENT_H

#include <stdbool.h>

#include "raft/identity/label.h"
#include "raft/storage/listing.h"
#include "vfs/db/database.h"
#include "vfs/util/path.h"

struct placement {
    /* Given. */
    const struct database *first;
    struct node *node; /* NULL for an import, whose file gets its rights from no other member */
    struct vid cluster;
    struct listing listing;
    struct vid saved;     /* the version that the file is known to have reached */
    bool must_exist;      /* create nothing: the pages could come from nowhere */
    bool avoids_own_path; /* the file there has turned out to be another one, although it has the label */
    bool is_malformed;    /* … or to be no whole database */
    bool is_alone;        /* the cluster has no other member, and the database is not dropped */
    bool has_had_file;    /* on this member */
    uint64_t known_until; /* the catalog has every database up to this id */
    bool is_dropped;

    /* Found. */
    char path[PATH_SIZE + 32];     /* it ends with two NULs */
    char own_path[PATH_SIZE + 32]; /* differs from that for a stand-in */
    struct label label;
    bool is_stand_in;
    bool has_left_files; /* placement_park could not remove them from the former name */
};

/* Finds or creates the file and the data directory. DUST_NOTFOUND: only with `must_exist`. DUST_REPLACED: only with
 * `is_alone`; the database can start over with what is at its path (start_over.h). */
int placement_open(struct placement *p, struct err *e);

/* Finds the file that has this database's label, and changes nothing. False: there is none. */
bool placement_find(struct placement *p);

/* Says in *e that the file at this path is in the way, and what helps. Returns DUST_EXISTS. */
int placement_blocked_error(const char *path, struct err *e);

/* The same for an import, which takes the file that is there. DUST_EXISTS: that belongs to something else. */
int placement_import(struct placement *p, struct err *e);

/* Makes the file a plain database, and removes its data directory. Unless it keeps its name, it gets DROPPED_SUFFIX. A
 * file that is not this database's stays as it is. */
int placement_remove(struct placement *p, bool keeps_name, struct err *e);

/* The database was renamed: moves its files from a former name to the stand-in's path, if they are there. */
int placement_park(struct placement *p, const char *former, struct err *e);

/* Gives parked files the database's name, and moves them there if that is free. It creates none. */
int placement_arrive(struct placement *p, struct err *e);

/* Creates the directories for a first database that the leader has named. DUST_REFUSED: a link is in the way. */
int placement_make_room(const char *root, const char *name, struct err *e);

/* Is the file that was found empty, with no sign of a program that is writing to it? */
bool placement_is_empty(const struct placement *p);

/* Could a stand-in move to this path, as far as the file there goes? */
bool placement_is_free(sqlite3_vfs *base, const char *path);

/* Flushes the directory that contains this path, which has to be absolute. */
int placement_flush_parent(const char *path, struct err *e);

#endif
