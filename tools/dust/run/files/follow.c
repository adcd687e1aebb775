#include "tools/dust/run/files/follow.h"

#include <string.h>
#include <unistd.h>

#include "tools/dust/run/files/manifest.h"
#include "tools/dust/run/files/skipped.h"
#include "tools/dust/run/files/store.h"

/* Returns whether a deleted file may still exist on the holder. A file that was moved to a path which the holder cannot
 * read looks deleted. The version that deletes it also names that path. */
static bool may_have_been_moved(struct sync *s, const char *key)
{
    return sql_run(&s->store,
        "SELECT 1 FROM skipped WHERE token != 0 AND kind = ? AND seq = (SELECT seq FROM entry WHERE path = ?)", "ik",
        (int64_t)SKIP_UNREADABLE, key);
}

static void write_entry(struct sync *s, struct follow *f, const char *key, const struct file_entry *wanted)
{
    f->out.keeps_deleted = wanted->mode == 0 && may_have_been_moved(s, key);
    write_out_entry(s, &f->out, key, wanted);
}

/* Writes out those keys of the query that are in this directory, and whose entries differ from the manifest. */
static void write_rows(struct sync *s, const struct sync_directory *d, struct follow *f, sqlite3_stmt *row)
{
    bool writes_all = s->n_directories == 1 && s->local.seq == 0; /* otherwise the amount is not known */

    byte_progress_begin(&s->writing, "writing the files", writes_all ? s->stored.bytes : 0);
    for (; row != NULL && sync_keep_alive(s); row = sql_next(&s->store, row)) {
        const char *key = sql_text(row, 0);

        if (paths_directory_of(s, key) == d) {
            struct file_entry wanted = sync_store_get(s, key);
            struct file_record known = manifest_get(s, key);

            if (!file_entry_is_equal(&wanted, &known.entry)) {
                write_entry(s, f, key, &wanted);
            }
            file_entry_clear(&wanted);
            file_entry_clear(&known.entry);
        }
    }
    byte_progress_end(&s->writing);
}

void follow_changes(struct sync *s, const struct sync_directory *d, struct follow *f)
{
    /* Deletions come first, because they may free a path. Then the order puts each directory before its content. */
    write_rows(s, d, f,
        sql_query(&s->store, "SELECT path FROM entry INDEXED BY entry_by_seq WHERE seq > ? ORDER BY mode != 0, path",
            "i", s->local.seq));
}

static void remove_if_pruned(struct sync *s, const char *key, void *f)
{
    if (!sql_run(&s->store, "SELECT mode FROM entry WHERE path = ?", "k", key)) {
        write_entry(s, f, key, &(struct file_entry){.mode = 0});
    }
}

void follow_all(struct sync *s, const struct sync_directory *d, struct follow *f)
{
    manifest_visit_below(s, d->key, remove_if_pruned, f);
    write_rows(s, d, f,
        sql_query(&s->store, "SELECT path FROM entry WHERE path >= ?1 AND path < CAST(?1 || '0' AS BLOB) ORDER BY path",
            "k", d->key));
}

void follow_assume_stored(struct sync *s, const struct sync_directory *d)
{
    sqlite3_stmt *row = sql_query(&s->store,
        "SELECT " ENTRY_COLUMNS ", path FROM entry WHERE path >= ?1 AND path < CAST(?1 || '0' AS BLOB) AND mode != 0",
        "k", d->key);

    for (; row != NULL && sync_keep_alive(s); row = sql_next(&s->store, row)) {
        const struct location at = {.key = sql_text(row, ENTRY_N_COLUMNS)};
        struct file_entry stored = file_entry_from_row(s, row);
        struct file_record known = manifest_get(s, at.key);

        if (!file_entry_is_equal(&stored, &known.entry)) {
            manifest_put(s, &at, &stored, FINGERPRINT_NONE, false);
        }
        file_entry_clear(&stored);
        file_entry_clear(&known.entry);
    }
}

static void correct(struct sync *s, struct follow *f, const char *key)
{
    struct file_entry wanted = sync_store_get(s, key);

    write_entry(s, f, key, &wanted);
    file_entry_clear(&wanted);
}

/* Returns whether a local file stays although it differs from the store. A waiting member may have the same large file
 * that the holder is still storing, or the same path that the holder has to skip. */
static bool is_kept(struct sync *s, const struct follow *f, const char *key)
{
    return f->out.keeps_local ||
           sql_run(&s->store,
               "SELECT 1 FROM (SELECT member, token FROM unstored WHERE path = ?3 UNION ALL SELECT member, token FROM "
               "skipped WHERE path = ?3 AND token != 0 AND kind = ?4 AND NOT EXISTS(SELECT 1 FROM entry WHERE path = "
               "?3 AND mode != 0)) WHERE member = ?1 OR token = ?2",
               "iiki", f->keeps_unstored ? s->member : 0, s->stored.token, key, (int64_t)SKIP_UNREADABLE);
}

/* Compares one local path with the manifest, and restores the stored state if it differs. Returns whether to enter
 * it. */
static bool scan_file(struct sync *s, struct location *at, void *ctx)
{
    struct follow *f = ctx;

    if (manifest_has_fingerprint(s, at)) {
        f->n_seen++;
    } else if (paths_is_dusts(s, at->key)) {
        /* A process that died while it wrote a file out has left this behind. */
        if (strcmp(at->name, PARTIAL_NAME) == 0) {
            unlinkat(at->parent, at->name, 0);
        }
        return false;
    } else {
        f->has_differences = true;
        if (!is_kept(s, f, at->key)) {
            correct(s, f, at->key);
            paths_look(s, at);
        }
    }
    return S_ISDIR(at->st.st_mode) && (f->watch == NULL || f->watch(s, at, f->ctx));
}

/* Writes a recorded path out again if it has been deleted on this machine. */
static void restore_if_missing(struct sync *s, const char *key, void *f)
{
    struct location at = {.st.st_mode = 0};

    if (skipped_is_unreadable(s, key)) {
        return;
    }
    if (!paths_is_excluded(s, key) && paths_locate(s, key, &at)) {
        close(at.parent);
    }
    if (!skipped_catch(s, key, SKIP_UNREADABLE) && !is_replicated_type(at.st.st_mode)) {
        correct(s, f, key);
    }
}

void follow_restore_missing(struct sync *s, const char *key, struct follow *f)
{
    restore_if_missing(s, key, f);
    manifest_visit_below(s, key, restore_if_missing, f);
}

static void correct_again(struct sync *s, const char *key, void *f)
{
    correct(s, f, key);
}

/* Walks a directory to find local changes, and restores the stored state of each path unless `f` says to keep it. */
void follow_scan(struct sync *s, const struct sync_directory *d, struct follow *f)
{
    f->n_seen = 0;

    /* Try the skipped paths again, because their causes may have been corrected. */
    skipped_forget_unreadable(s, d->key);
    skipped_visit(s, d->key, SKIP_UNWRITTEN, correct_again, f);
    skipped_visit(s, d->key, SKIP_LEFT, correct_again, f);
    paths_walk_root(s, d, scan_file, f);

    /* A walk does not show deletions, but the count does. It includes the directory itself. */
    if (f->n_seen != manifest_count_below(s, d->key) + 1) {
        f->has_differences = true;
    }
    if (f->has_differences && !f->keeps_deletions) {
        manifest_visit_below(s, d->key, restore_if_missing, f);
    }

    /* Some entries could not be written while their directory was missing, and have no record now. */
    if (f->out.lacks_parent) {
        f->has_differences = true;
        follow_all(s, d, f);
    }
}

static void save_stored(struct sync *s, const char *key, void *f)
{
    struct file_entry stored = sync_store_get(s, key);

    if (S_ISREG(stored.mode)) {
        write_out_copy_aside(s, &((struct follow *)f)->out, key, &stored);
    }
    file_entry_clear(&stored);
}

void follow_save_stored(struct sync *s, const struct sync_directory *d, struct follow *f)
{
    manifest_visit_below(s, d->key, save_stored, f);
}
