/* name_records - the names under which this member may have the files of a renamed database. See name_records.c. Event loop thread
 * only. */
#ifndef DUST_RAFT_REPLICATION_NAME_RECORDS_H
#define DUST_RAFT_REPLICATION_NAME_RECORDS_H

#include "raft/replication/catalog.h"

struct name_record {
    struct name_record *next;
    uint64_t id;     /* of the database; 0: it is of a directory */
    uint64_t serial; /* the change of the name records that has added it */
    const char *to;  /* a directory's new name; it points into `name` */
    char name[];
};

/* ---- lifecycle ---- */

/* Allocates the state. NULL: out of memory. */
struct name_records *name_records_new(void);
void name_records_deinit(struct node *n);

/* Reads the file before the catalog is built, and looks at the result afterwards. Both do so only once. */
int name_records_load(struct node *n, struct err *e);
void name_records_loaded(struct node *n);

/* ---- for the catalog ---- */

void name_records_row_added(struct node *n, struct catalog_row *row);
void name_records_row_removed(struct node *n, struct catalog_row *row);

/* The entry or Raft snapshot at this index is about to rename a row or a directory. False: out of memory. */
bool name_records_note_row(struct node *n, struct catalog_row *row, const char *from, raft_index index);
bool name_records_note_directory(struct node *n, const char *from, const char *to, raft_index index);

/* All of that is noted. */
void name_records_note_index(struct node *n, raft_index index);

/* The row has got another name, so its files have to move. */
void name_records_begin_move(struct node *n, struct catalog_row *row);

/* Are they on disk? Until then the log has to keep the renames. */
bool name_records_are_saved(const struct node *n);

/* ---- moving ---- */

/* May the files of another database still have this row's name? */
bool name_records_cover_name(const struct node *n, const struct catalog_row *row);

/* Has the catalog yet to get a rename that this member had followed before it was started? */
bool name_records_are_ahead(const struct node *n);

/* The row's files are at none of its former names any more. */
void name_records_parked(struct node *n, struct catalog_row *row);

/* Is its name among the name records on disk? If not, it will be. */
bool name_records_allow_arrival(struct node *n, struct catalog_row *row);

/* They have its name, or are a stand-in. */
void name_records_arrived(struct node *n, struct catalog_row *row);

/* The oldest renamed directory that has not been cleared away, or NULL. */
const struct name_record *name_records_directory(const struct node *n);
void name_records_forget_directory(struct node *n);

/* Forgets those that no replay of the log can need any more. */
void name_records_prune(struct node *n);

/* ---- saving ---- */

struct name_records_image {
    uint8_t *bytes; /* for names_file_save; the caller frees them */
    size_t len;
    raft_index index;
    uint64_t serial;
};

/* False: the file is up to date, or there is no memory. */
bool name_records_encode(const struct node *n, struct name_records_image *out);
void name_records_saved(struct node *n, const struct name_records_image *image);

#endif
