/* undo_choice - for `dust undo`: finds the transactions that the command line means, and opens their database. */
#ifndef DUST_TOOLS_BACKUP_UNDO_CHOICE_H
#define DUST_TOOLS_BACKUP_UNDO_CHOICE_H

#include <sqlite3.h>

#include "tools/dust/changes/undo/undo.h"
#include "tools/dust/restore/versions.h"

/* One run of the command. It begins as zeros but for the request, and the versions, which have been begun. */
struct session {
    const struct request *request;
    struct versions versions;

    /* Set by undo_choose. */
    const char *path; /* of the live database */
    sqlite3 *db;
    struct node_version live;
    bool is_range;
    struct span span; /* also of a single transaction */

    /* For undo_choice.c. */
    char *name;            /* of the database; NULL if the member has only one */
    struct selection only; /* has that name */
    char *found_path;      /* `path`, unless that is the argument */
    bool is_any;           /* the transaction may be of any of the member's databases */

    /* For undo.c. */
    bool is_one_of_several; /* databases of a range */
    char mark[UNDO_MARK_SIZE];
    struct undo undo;
    struct undo_outcome outcome;
};

/* Also prints what it has found. A range may be empty. Returns an exit code; undo_choice_free has to follow in any case. */
int undo_choose(struct session *s);
void undo_choice_free(struct session *s);

#endif
