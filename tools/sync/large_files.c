#include "tools/sync/large_files.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/sync/store.h"
#include "vfs/util/clock.h"

#define SLICE_BYTES (1 << 20)
#define QUIET_MS 1000U
#define OVERDUE_MS 30000U
#define REST_BYTES_PER_MS 100000 /* reading a file again takes about a tenth of the rest before it */

struct large_file *large_files_find(const struct large_files *all, const char *key)
{
    struct large_file *f = all->first;

    while (f != NULL && strcmp(f->key, key) != 0) {
        f = f->next;
    }
    return f;
}

void large_files_note(struct sync *s, struct large_files *all, const char *key, bool is_over_max)
{
    struct large_file *f = large_files_find(all, key);

    if (f == NULL) {
        f = calloc(1, sizeof *f + strlen(key) + 1);
        if (f == NULL) {
            err_set(sync_error(s), DUST_NOMEM, "out of memory");
            return;
        }
        memcpy(f->key, key, strlen(key) + 1);
        f->since_ms = clock_ms();
        f->next = all->first;
        all->first = f;
    }
    if (f->is_over_max != is_over_max) {
        large_files_rest(f);
        f->next_pass_ms = 0;
        f->is_over_max = f->has_chunks = is_over_max; /* it may have had another name until now */
        all->has_news = true;
    }
    f->has_changed = true;
    f->changed_ms = clock_ms();
}

void large_files_forget(struct large_files *all, const char *key)
{
    for (struct large_file **at = &all->first, *f; (f = *at) != NULL;) {
        if (key != NULL && strcmp(key, f->key) != 0) {
            at = &f->next;
            continue;
        }
        all->has_news = all->has_news || f->is_over_max;
        *at = f->next;
        file_entry_clear(&f->entry);
        free(f);
    }
}

static void end_pass(struct large_file *f)
{
    f->next_pass_ms = clock_ms() + QUIET_MS + (uint64_t)(f->entry.size / REST_BYTES_PER_MS);
    f->is_ready = false;
    file_entry_clear(&f->entry);
}

void large_files_rest(struct large_file *f)
{
    end_pass(f);
    f->has_chunks = false;
}

void large_files_restart(struct large_files *all)
{
    for (struct large_file *f = all->first; f != NULL; f = f->next) {
        end_pass(f);
    }
}

static void read_slice(struct sync *s, struct large_file *f, int fd, const struct stat *st)
{
    int64_t limit;

    if (f->entry.mode == 0 || f->st.st_ino != st->st_ino) {
        file_entry_clear(&f->entry);
        file_entry_set_status(&f->entry, st);
        f->st = *st;
        f->has_changed = false;
        f->has_chunks = true;
    }
    limit = f->entry.size + SLICE_BYTES;
    file_entry_read_on(s, f->key, fd, limit, sync_store_put_chunk, &f->entry);
    s->uncommitted_bytes = 0;
    if (!sql_end(&s->store) || f->entry.size == limit) {
        return;
    }
    f->is_ready = !f->has_changed || clock_ms() - f->since_ms >= OVERDUE_MS;
    if (!f->is_ready) {
        end_pass(f);
    }
}

/* A file beyond the limit stays in the table `unstored` for good. */
static bool continue_pass(struct sync *s, struct large_file *f, struct watcher *w)
{
    struct location at = {.st.st_size = 0};
    int fd = -1;

    if (paths_locate(s, f->key, &at)) {
        fd = S_ISREG(at.st.st_mode) ? file_entry_open(s, &at) : -1;
        close(at.parent);
    }
    if (at.st.st_size > SYNC_FILE_MAX) {
        large_files_rest(f);
    } else if (fd >= 0) {
        read_slice(s, f, fd, &at.st);
    }
    if (fd < 0 || f->is_ready) {
        watcher_mark(s, w, f->key, CHANGE_DUE);
    }
    if (fd >= 0) {
        close(fd);
    }
    return at.st.st_size <= SYNC_FILE_MAX;
}

bool large_files_step(struct sync *s, struct large_files *all, struct watcher *w, bool hurries)
{
    uint64_t now_ms = clock_ms();
    bool has_marked = false, has_read = false;

    for (struct large_file *f = all->first; f != NULL; f = f->next) {
        bool is_quiet = hurries || now_ms - f->changed_ms >= QUIET_MS;

        if (f->is_ready || (!f->is_over_max && (is_quiet || now_ms - f->since_ms >= OVERDUE_MS))) {
            watcher_mark(s, w, f->key, CHANGE_DUE);
            has_marked = true;
        } else if (f->is_over_max && !has_read && (is_quiet || f->entry.mode != 0 || now_ms >= f->next_pass_ms)) {
            has_read = continue_pass(s, f, w);
        }
    }
    return has_read || (has_marked && hurries);
}

bool large_files_have_chunks(const struct large_files *all)
{
    const struct large_file *f = all->first;

    while (f != NULL && !f->has_chunks) {
        f = f->next;
    }
    return f != NULL;
}

void large_files_publish(struct sync *s, const struct large_files *all)
{
    char path[FULL_PATH_SIZE];

    if (!all->has_news) {
        return;
    }
    sql_run(&s->store, "DELETE FROM unstored WHERE token = ?", "i", s->local.token);
    for (const struct large_file *f = all->first; f != NULL; f = f->next) {
        if (f->is_over_max) {
            sql_run(&s->store, "REPLACE INTO unstored VALUES(?, ?, ?, ?)", "ktii", f->key, paths_full(s, f->key, path),
                s->member, s->local.token);
        }
    }
}
