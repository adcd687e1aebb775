#include "tools/sync/follow.h"

#include <string.h>
#include <unistd.h>

#include "tools/sync/manifest.h"
#include "tools/sync/store.h"

static void write_rows(struct sync *s, const struct sync_directory *d, struct follow *f, sqlite3_stmt *row)
{
    for (; row != NULL && sync_tend(s); row = sql_next(&s->store, row)) {
        const char *key = sql_text(row, 0);

        if (paths_directory_of(s, key) == d) {
            struct file_entry wanted = sync_store_get(s, key);
            struct file_record known = manifest_get(s, key);

            if (!file_entry_is_equal(&wanted, &known.entry)) {
                write_out_entry(s, &f->out, key, &wanted);
            }
            file_entry_clear(&wanted);
            file_entry_clear(&known.entry);
        }
    }
}

void follow_changes(struct sync *s, const struct sync_directory *d, struct follow *f)
{
    write_rows(s, d, f,
        sql_query(&s->store, "SELECT path FROM entry INDEXED BY entry_by_seq WHERE seq > ? ORDER BY mode != 0, path",
            "i", s->local.seq));
}

static void remove_if_pruned(struct sync *s, const char *key, void *f)
{
    if (!sql_run(&s->store, "SELECT mode FROM entry WHERE path = ?", "k", key)) {
        write_out_entry(s, &((struct follow *)f)->out, key, &(struct file_entry){.mode = 0});
    }
}

void follow_all(struct sync *s, const struct sync_directory *d, struct follow *f)
{
    manifest_visit_below(s, d->key, remove_if_pruned, f);
    write_rows(s, d, f,
        sql_query(&s->store, "SELECT path FROM entry WHERE path >= ?1 AND path < CAST(?1 || '0' AS BLOB) ORDER BY path",
            "k", d->key));
}

static void correct(struct sync *s, struct follow *f, const char *key)
{
    struct file_entry wanted = sync_store_get(s, key);

    write_out_entry(s, &f->out, key, &wanted);
    file_entry_clear(&wanted);
}

/* A standby may have the same large file that the holder is still storing. */
static bool is_kept(struct sync *s, const struct follow *f, const char *key)
{
    return f->out.keeps_local || sql_run(&s->store, "SELECT member = ? OR token = ? FROM unstored WHERE path = ?",
                                     "iik", f->keeps_unstored ? s->member : 0, s->stored.token, key);
}

static bool scan_file(struct sync *s, struct location *at, void *ctx)
{
    struct follow *f = ctx;

    if (manifest_has_fingerprint(s, at)) {
        f->n_seen++;
    } else if (paths_is_dusts(s, at->key)) {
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

static void restore_if_missing(struct sync *s, const char *key, void *f)
{
    struct location at = {.st.st_mode = 0};

    if (!paths_is_excluded(s, key) && paths_locate(s, key, &at)) {
        close(at.parent);
    }
    if (!is_replicated_type(at.st.st_mode)) {
        correct(s, f, key);
    }
}

void follow_scan(struct sync *s, const struct sync_directory *d, struct follow *f)
{
    f->n_seen = 0;
    paths_walk_root(s, d, scan_file, f);
    if (f->n_seen != manifest_count_below(s, d->key) + 1) {
        f->has_differences = true;
    }
    if (f->has_differences && !f->keeps_deletions) {
        manifest_visit_below(s, d->key, restore_if_missing, f);
    }
    if (f->out.lacks_parent) {
        f->has_differences = true;
        follow_all(s, d, f);
    }
}
