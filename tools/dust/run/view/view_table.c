#include "tools/dust/run/view/view_table.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "vfs/paths/patterns.h"
#include "vfs/util/file_tests.h"
#include "vfs/util/text_match.h"

#define WARNINGS_MAX 64U
#define UNUSED_MAX 16U
#define EAGER_BYTES ((uint64_t)512 << 20)
#define PASSING_EAGER_BYTES ((uint64_t)1 << 20) /* for a program that goes through more databases than are kept */

struct named {
    struct named *next;
    char path[];
};

void view_table_init(struct view_table *list, struct view_settings settings)
{
    *list = (struct view_table){.settings = settings};
    pthread_mutex_init(&list->adding, NULL);
    pthread_mutex_init(&list->warning, NULL);
    pthread_mutex_init(&list->finding, NULL);
}

/* They are linked by `next`, and in no list. */
static void close_all(struct view_entry *first)
{
    for (struct view_entry *s = first; s != NULL; s = s->next) {
        assert(s->users == 0);
        view_begin_closing(s->view);
    }
    for (struct view_entry *s = first, *next; s != NULL; s = next) {
        next = s->next;
        view_close(s->view);
        free(s);
    }
}

void view_table_free(struct view_table *list)
{
    close_all(list->first);
    for (struct named *n = list->named, *next; n != NULL; n = next) {
        next = n->next;
        free(n);
    }
    pthread_mutex_destroy(&list->adding);
    pthread_mutex_destroy(&list->warning);
    pthread_mutex_destroy(&list->finding);
}

/* ---- finding ---- */

/* Ends a search that began by locking `finding`. */
static struct view_entry *take(struct view_table *list, struct view_entry *s)
{
    if (s != NULL) {
        s->users++;
    }
    pthread_mutex_unlock(&list->finding);
    return s;
}

void view_table_put(struct view_entry *s)
{
    if (s != NULL) {
        assert(s->users > 0);
        s->users--;
    }
}

struct view_entry *view_table_at(struct view_table *list, const char *path)
{
    struct view_entry *s;

    pthread_mutex_lock(&list->finding);
    for (s = list->first; s != NULL && (s->is_retired || strcmp(s->path, path) != 0); s = s->next) {
    }
    return take(list, s);
}

static bool is_open_in(const struct view_entry *s, const struct caller *c)
{
    return view_count_open(s->view, c, VIEW_DATABASE, 1) != 0;
}

static struct view_entry *find_retired(struct view_table *list, const struct caller *c, const char *path)
{
    pthread_mutex_lock(&list->finding);
    for (struct view_entry *s = list->first; s != NULL; s = s->next) {
        if (s->is_retired && strcmp(s->path, path) == 0 && is_open_in(s, c)) {
            return take(list, s);
        }
    }
    return take(list, NULL);
}

/* Chooses between the current and a retired view of a path, for a call on its journal, WAL or index. An old connection
 * never gets as far as opening a WAL or its index, because its fstat of the database fails. */
struct view_entry *view_table_for_part(
    struct view_table *list, const struct caller *c, const char *path, enum view_file file, bool is_deletion)
{
    struct view_entry *current = view_table_at(list, path);
    struct view_entry *retired = find_retired(list, c, path);
    bool means_current;

    if (retired == NULL) {
        return current;
    }

    /* The caller has connections to a retired view. If it has some to both, a journal belongs to the view that has a
     * transaction. */
    means_current = current != NULL && is_open_in(current, c);
    if (means_current && file == VIEW_JOURNAL) {
        means_current = view_expects_journal_call(current->view, c, is_deletion);
    }
    if (means_current) {
        view_table_put(retired);
        return current;
    }
    view_table_put(current);
    return retired;
}

enum stuck_cause view_table_stuck_cause(struct view_table *list)
{
    enum stuck_cause cause = STUCK_NOT;

    pthread_mutex_lock(&list->finding);
    for (const struct view_entry *s = list->first; s != NULL && cause == STUCK_NOT; s = s->next) {
        cause = view_stuck_cause(s->view);
    }
    pthread_mutex_unlock(&list->finding);
    return cause;
}

struct view_entry *view_table_with(struct view_table *list, const struct stat *st, enum view_file *file)
{
    pthread_mutex_lock(&list->finding);
    for (struct view_entry *s = list->first; s != NULL; s = s->next) {
        for (*file = 0; *file < VIEW_FILES; ++*file) {
            if (s->files[*file].st_ino == st->st_ino && s->files[*file].st_dev == st->st_dev) {
                return take(list, s);
            }
        }
    }
    return take(list, NULL);
}

size_t view_table_select(
    struct view_table *list, bool (*test)(const struct view *v), struct view_entry **out, size_t most)
{
    size_t n = 0;

    pthread_mutex_lock(&list->finding);
    for (struct view_entry *s = list->first; s != NULL && n < most; s = s->next) {
        if (test(s->view)) {
            s->users++;
            out[n++] = s;
        }
    }
    pthread_mutex_unlock(&list->finding);
    return n;
}

bool view_table_has_name(struct view_table *list, const char *name)
{
    const struct view_entry *s;

    pthread_mutex_lock(&list->finding);
    for (s = list->first; s != NULL && strcmp(patterns_file_name(s->path), name) != 0; s = s->next) {
    }
    pthread_mutex_unlock(&list->finding);
    return s != NULL;
}

/* ---- adding and closing ---- */

static bool is_unused(const struct view_entry *s)
{
    return s->users == 0 && !view_is_lent(s->view);
}

static void move_to(struct view_entry **to, struct view_entry **from)
{
    struct view_entry *s = *from;

    *from = s->next;
    s->next = *to;
    *to = s;
}

/* Closes the unused ones at or below `path`. If that is NULL, it closes all unused ones, provided that there are too many. */
static void close_unused(struct view_table *list, const char *path)
{
    struct view_entry *closing = NULL;
    unsigned n_unused = 0;

    pthread_mutex_lock(&list->finding);
    for (const struct view_entry *s = list->first; path == NULL && s != NULL; s = s->next) {
        n_unused += is_unused(s);
    }
    list->has_had_too_many = list->has_had_too_many || n_unused >= UNUSED_MAX;
    for (struct view_entry **at = &list->first, *s; (s = *at) != NULL;) {
        if ((path != NULL ? path_is_at_or_below(s->path, path) : n_unused >= UNUSED_MAX) && is_unused(s)) {
            move_to(&closing, at);
        } else {
            at = &s->next;
        }
    }

    /* Closing waits for the views' threads, so it is done after the mutex is released. */
    pthread_mutex_unlock(&list->finding);
    close_all(closing);
}

static void close_retired(struct view_table *list)
{
    struct view_entry *closing = NULL;

    pthread_mutex_lock(&list->finding);
    for (struct view_entry **at = &list->first, *s; (s = *at) != NULL;) {
        if (s->is_retired && is_unused(s)) {
            move_to(&closing, at);
        } else {
            at = &s->next;
        }
    }
    pthread_mutex_unlock(&list->finding);
    close_all(closing);
}

void view_table_forget(struct view_table *list, const char *path)
{
    struct view_entry *s = view_table_at(list, path);

    if (s != NULL) {
        view_expect_replacement(s->view);
    }
    view_table_put(s);
    close_unused(list, path);
}

void view_table_forget_if_gone(struct view_table *list, const char *path)
{
    struct view_entry *s = view_table_at(list, path);
    bool is_outdated = false;

    if (s != NULL && view_retire_if_obsolete(s->view)) {
        s->is_retired = true;
    } else if (s != NULL) {
        is_outdated = s->real_inode != file_inode(path);
    }
    view_table_put(s);
    if (is_outdated) {
        close_unused(list, path);
    }
    close_retired(list);
}

/* Opens a view, and returns an entry that is in no list yet. After a failure, it logs the reason and returns NULL. */
static struct view_entry *make(struct view_table *list, const char *path)
{
    const struct view_settings *settings = &list->settings;
    char first[REAL_PATH_SIZE];
    /* The lock's token fences only the databases of the member that has the lock. */
    bool is_locked =
        settings->rules.locked_path != NULL && strcmp(settings->rules.locked_path, first_database(path, first)) == 0;
    struct view_entry *s = calloc(1, sizeof *s + strlen(path) + 1);
    struct err e;
    int rv = s != NULL ? view_open(&s->view, path, is_locked ? settings->rules.token : 0, settings->filter, &e)
                       : err_set(&e, DUST_NOMEM, "out of memory");

    if (s == NULL || rv != DUST_OK) {
        log_notice("%s: %s", path, e.text);
        free(s);
        return NULL;
    }
    memcpy(s->path, path, strlen(path) + 1);
    s->real_inode = file_inode(path);
    for (enum view_file file = 0; file < VIEW_FILES; file++) {
        fstat(view_descriptor(s->view, file), &s->files[file]);
    }
    return s;
}

/* Returns the view for a path, and first starts its member and opens the view if there is none. */
struct view_entry *view_table_add(struct view_table *list, const char *path, bool may_create)
{
    struct view_entry *s;

    pthread_mutex_lock(&list->adding);

    /* Another thread may have added it while this one waited for the mutex. */
    s = view_table_at(list, path);
    if (s == NULL) {
        close_unused(list, NULL);
    }
    if (s == NULL && list->settings.open_member(path, may_create) && (s = make(list, path)) != NULL) {
        pthread_mutex_lock(&list->finding);
        s->next = list->first;
        list->first = s;
        take(list, s);
    }
    pthread_mutex_unlock(&list->adding);
    return s;
}

int64_t view_table_give_descriptor(
    struct view_table *list, struct view_entry *s, const struct caller *c, enum view_file file, int flags)
{
    return view_give_descriptor(s->view, c, file, flags, list->has_had_too_many ? PASSING_EAGER_BYTES : EAGER_BYTES);
}

/* Remembers the path, and returns whether it is new, so that each warning is logged once. After WARNINGS_MAX paths,
 * none is. */
bool view_table_is_new_warning(struct view_table *list, const char *path)
{
    unsigned count = 0;
    bool is_new = false;
    struct named *n;

    pthread_mutex_lock(&list->warning);
    for (n = list->named; n != NULL && strcmp(n->path, path) != 0; n = n->next) {
        count++;
    }
    if (n == NULL && count < WARNINGS_MAX && (n = malloc(sizeof *n + strlen(path) + 1)) != NULL) {
        n->next = list->named;
        memcpy(n->path, path, strlen(path) + 1);
        list->named = n;
        is_new = true;
    }
    pthread_mutex_unlock(&list->warning);
    return is_new;
}
