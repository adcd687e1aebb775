#include "vfs/db/overwritten.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "vfs/disk/unmark.h"
#include "vfs/format/page_sum.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/own_fds.h"
#include "vfs/store/file_stamp.h"

/* Decides whether each page of the file has the checksum that was recorded for the checkpointed version. A checksum of
 * 0 is unknown, and matches any page. */
static bool has_same_pages(struct database *db, sqlite3_file *file, const struct stamped_file *left)
{
    uint8_t *page = malloc(left->page_size);
    struct sums_peek *peek = NULL;
    bool is_same = page != NULL;

    for (uint32_t i = 0; is_same && i < left->n_pages; i++) {
        uint64_t sum = 0;

        is_same = sums_peek(&peek, db->dir, &left->version, i + 1, &sum) &&
                  app_read(file->pMethods, file, page, left->page_size, (uint64_t)i * left->page_size) == SQLITE_OK &&
                  (sum == 0 || sum == page_sum(page, left->page_size));
    }
    sums_peek_free(peek);
    free(page);
    return is_same;
}

/* Decides whether the file has exactly the content of the last checkpoint. The file is opened through the base VFS, so
 * that this process keeps its locks on it. */
static bool is_copy_of_checkpoint(struct database *db, const struct stamped_file *left)
{
    struct file_facts facts = unmark_inspect(db->base, db->path);
    int flags = SQLITE_OPEN_READONLY | SQLITE_OPEN_MAIN_DB;
    sqlite3_file *file;
    bool is_copy;

    if (facts.kind != FILE_MARKED || facts.is_cut_short || !vid_equal(&facts.id, &left->version)) {
        return false;
    }
    file = calloc(1, (size_t)db->base->szOsFile);
    if (file == NULL) {
        return false;
    }
    is_copy = own_fds_open_file(db->base, db->path, file, flags, &flags) == SQLITE_OK && has_same_pages(db, file, left);
    if (file->pMethods != NULL) {
        file->pMethods->xClose(file);
    }
    free(file);
    return is_copy;
}

/* Has a checkpoint left its journal, beside a file that is neither its old version nor its new one? */
static bool has_journal_of_other_file(struct database *db, const struct stamped_file *left)
{
    char journal[DATA_PATH_SIZE];
    struct file_facts facts;

    snprintf(journal, sizeof journal, "%s-journal", db->path);
    if (vid_none(&left->next) || left->n_pages == 0 || access(journal, F_OK) != 0) {
        return false;
    }
    facts = unmark_inspect(db->base, db->path);
    if (facts.kind == FILE_MARKED) {
        return !vid_equal(&facts.id, &left->version) && !vid_equal(&facts.id, &left->next);
    }
    return facts.kind == FILE_PLAIN;
}

static void warn_of_backup(struct database *db, const char *after)
{
    report_warning(&db->report,
        "the file was changed after %s. If it is a backup, commits that are only in the log may undo it. "
        "Keep a copy, and put that back again after the member has run and stopped",
        after);
}

/* Refuses a database whose file was replaced after a crash, if the recovery would silently undo that. */
int overwritten_check(struct database *db, struct err *e)
{
    struct stamped_file left;
    bool is_suspect = file_stamp_changed_since_boot(db->path);

    if (is_suspect && unmark_inspect(db->base, db->path).kind == FILE_MARKED) {
        warn_of_backup(db, "the machine restarted");
    }

    /* Without a stamp, no commit is known to be missing from the file. */
    if (!file_stamp_find(db->path, &left)) {
        return DUST_OK;
    }
    if (left.may_be_outdated) {
        if (!is_suspect && left.has_other_time && is_copy_of_checkpoint(db, &left)) {
            warn_of_backup(db, "a crash");
        }
        return DUST_OK;
    }
    if (has_journal_of_other_file(db, &left)) {
        return err_set(e, DUST_REFUSED,
            "%s was replaced after a crash, and the journal of the former file would undo that. To keep this file, "
            "delete %s-journal. Otherwise put the former file back",
            db->path, db->path);
    }
    /* Connections that have outlived the host process have seen the commits, and wait for the takeover. */
    if (left.has_other_time && !users_of_member(db->path) && is_copy_of_checkpoint(db, &left)) {
        return err_set(e, DUST_REFUSED,
            "%s was overwritten or touched after a crash, and lacks commits that are only in the log. To have them "
            "applied, delete %s/%s. If the file is a backup that is to undo them, do that too, but keep a "
            "copy, and put it back after the member has run and stopped",
            db->path, db->dir, left.store);
    }
    file_stamp_forget(db->path, &left);
    return DUST_OK;
}
