#include "tools/view/shown.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "tools/common/complain.h"
#include "tools/common/first_database.h"
#include "tools/common/member_path.h"
#include "vfs/util/patterns.h"

#define WARNINGS_MAX 64U
#define UNUSED_MAX 16U
#define EAGER_BYTES ((uint64_t)512 << 20)
#define PASSING_EAGER_BYTES ((uint64_t)1 << 20) /* for a program that goes through more databases than are kept */

struct named {
    struct named *next;
    char path[];
};

void shown_init(struct shown_list *list, struct view_settings settings)
{
    *list = (struct shown_list){.settings = settings};
    pthread_mutex_init(&list->adding, NULL);
    pthread_mutex_init(&list->warning, NULL);
    pthread_mutex_init(&list->finding, NULL);
}

/* They are linked by `next`, and in no list. */
static void close_all(struct shown *first)
{
    for (struct shown *s = first; s != NULL; s = s->next) {
        assert(s->users == 0);
        view_begin_closing(s->view);
    }
    for (struct shown *s = first, *next; s != NULL; s = next) {
        next = s->next;
        view_close(s->view);
        free(s);
    }
}

void shown_free(struct shown_list *list)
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
static struct shown *take(struct shown_list *list, struct shown *s)
{
    if (s != NULL) {
        s->users++;
    }
    pthread_mutex_unlock(&list->finding);
    return s;
}

void shown_put(struct shown *s)
{
    if (s != NULL) {
        s->users--;
    }
}

struct shown *shown_at(struct shown_list *list, const char *path)
{
    struct shown *s;

    pthread_mutex_lock(&list->finding);
    for (s = list->first; s != NULL && strcmp(s->path, path) != 0; s = s->next) {
    }
    return take(list, s);
}

struct shown *shown_only(struct shown_list *list)
{
    pthread_mutex_lock(&list->finding);
    return take(list, list->first != NULL && list->first->next == NULL ? list->first : NULL);
}

struct shown *shown_with(struct shown_list *list, const struct stat *st, enum view_file *file)
{
    pthread_mutex_lock(&list->finding);
    for (struct shown *s = list->first; s != NULL; s = s->next) {
        for (*file = 0; *file < VIEW_FILES; ++*file) {
            if (s->files[*file].st_ino == st->st_ino && s->files[*file].st_dev == st->st_dev) {
                return take(list, s);
            }
        }
    }
    return take(list, NULL);
}

size_t shown_select(struct shown_list *list, bool (*test)(const struct view *v), struct shown **out, size_t most)
{
    size_t n = 0;

    pthread_mutex_lock(&list->finding);
    for (struct shown *s = list->first; s != NULL && n < most; s = s->next) {
        if (test(s->view)) {
            s->users++;
            out[n++] = s;
        }
    }
    pthread_mutex_unlock(&list->finding);
    return n;
}

bool shown_has_name(struct shown_list *list, const char *name)
{
    const struct shown *s;

    pthread_mutex_lock(&list->finding);
    for (s = list->first; s != NULL && strcmp(patterns_file_name(s->path), name) != 0; s = s->next) {
    }
    pthread_mutex_unlock(&list->finding);
    return s != NULL;
}

/* ---- adding and closing ---- */

static bool is_unused(const struct shown *s)
{
    return s->users == 0 && !view_is_lent(s->view);
}

static bool is_at_or_below(const struct shown *s, const char *path)
{
    size_t n = strlen(path);

    return strncmp(s->path, path, n) == 0 && (s->path[n] == '\0' || s->path[n] == '/');
}

/* Closes the unused ones at or below `path`. If that is NULL, it closes all unused ones, provided that there are too many. */
static void close_unused(struct shown_list *list, const char *path)
{
    struct shown *closing = NULL;
    unsigned n_unused = 0;

    pthread_mutex_lock(&list->finding);
    for (const struct shown *s = list->first; path == NULL && s != NULL; s = s->next) {
        n_unused += is_unused(s);
    }
    list->has_had_too_many = list->has_had_too_many || n_unused >= UNUSED_MAX;
    for (struct shown **at = &list->first, *s; (s = *at) != NULL;) {
        if ((path != NULL ? is_at_or_below(s, path) : n_unused >= UNUSED_MAX) && is_unused(s)) {
            *at = s->next;
            s->next = closing;
            closing = s;
        } else {
            at = &s->next;
        }
    }
    pthread_mutex_unlock(&list->finding);
    close_all(closing);
}

void shown_forget(struct shown_list *list, const char *path)
{
    close_unused(list, path);
}

static ino_t inode_of(const char *path)
{
    struct stat st;

    return stat(path, &st) == 0 ? st.st_ino : 0;
}

void shown_forget_if_gone(struct shown_list *list, const char *path)
{
    struct shown *s = shown_at(list, path);
    bool is_gone = s != NULL && (s->real_inode != inode_of(path) || view_is_cut_off(s->view));

    shown_put(s);
    if (is_gone) {
        close_unused(list, path);
    }
}

static struct shown *make(const struct view_settings *settings, const char *path)
{
    char first[REAL_PATH_SIZE];
    bool is_locked =
        settings->rules.locked_path != NULL && strcmp(settings->rules.locked_path, first_database(path, first)) == 0;
    struct shown *s = calloc(1, sizeof *s + strlen(path) + 1);
    struct err e;
    int rv = s != NULL ? view_open(&s->view, path, is_locked ? settings->rules.token : 0, settings->filter, &e)
                       : err_set(&e, DUST_NOMEM, "out of memory");

    if (s == NULL || rv != DUST_OK) {
        complain(EXIT_OK, "%s: %s", path, e.text);
        free(s);
        return NULL;
    }
    memcpy(s->path, path, strlen(path) + 1);
    s->real_inode = inode_of(path);
    for (enum view_file file = 0; file < VIEW_FILES; file++) {
        fstat(view_descriptor(s->view, file), &s->files[file]);
    }
    return s;
}

struct shown *shown_add(struct shown_list *list, const char *path, bool may_create)
{
    struct shown *s;

    pthread_mutex_lock(&list->adding);
    s = shown_at(list, path);
    if (s == NULL) {
        close_unused(list, NULL);
    }
    if (s == NULL && list->settings.open_member(path, may_create) && (s = make(&list->settings, path)) != NULL) {
        pthread_mutex_lock(&list->finding);
        list->has_confirmed_reads = list->has_confirmed_reads || view_confirms_reads(s->view);
        s->next = list->first;
        list->first = s;
        take(list, s);
    }
    pthread_mutex_unlock(&list->adding);
    return s;
}

int64_t shown_lend(struct shown_list *list, struct shown *s, const struct caller *c, enum view_file file, int flags)
{
    return view_lend(s->view, c, file, flags, list->has_had_too_many ? PASSING_EAGER_BYTES : EAGER_BYTES);
}

bool shown_is_new_warning(struct shown_list *list, const char *path)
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
