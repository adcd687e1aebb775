#include "tools/view/shown.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "tools/common/complain.h"

#define WARNINGS_MAX 64U

struct named {
    struct named *next;
    int fd;
    char path[];
};

void shown_init(struct shown_list *list, struct view_settings settings)
{
    *list = (struct shown_list){.settings = settings};
    pthread_mutex_init(&list->adding, NULL);
    pthread_mutex_init(&list->giving, NULL);
}

void shown_free(struct shown_list *list)
{
    for (struct shown *s = list->first, *next; s != NULL; s = next) {
        next = s->next;
        if (s->view != NULL) {
            view_close(s->view);
        }
        free(s);
    }
    for (struct named *n = list->named, *next; n != NULL; n = next) {
        next = n->next;
        free(n);
    }
    pthread_mutex_destroy(&list->adding);
    pthread_mutex_destroy(&list->giving);
}

struct shown *shown_at(struct shown_list *list, const char *path)
{
    struct shown *s = list->first;

    while (s != NULL && strcmp(s->path, path) != 0) {
        s = s->next;
    }
    return s;
}

struct shown *shown_with(struct shown_list *list, const struct stat *st, enum view_file *file)
{
    for (struct shown *s = list->first; s != NULL; s = s->next) {
        for (*file = 0; s->view != NULL && *file < VIEW_FILES; ++*file) {
            if (s->files[*file].st_ino == st->st_ino && s->files[*file].st_dev == st->st_dev) {
                return s;
            }
        }
    }
    return NULL;
}

static struct shown *make(const struct view_settings *settings, const char *path)
{
    bool is_locked = settings->locked_path != NULL && strcmp(settings->locked_path, path) == 0;
    struct shown *s = calloc(1, sizeof *s + strlen(path) + 1);
    struct err e;
    int rv = s != NULL ? view_open(&s->view, path, is_locked ? settings->token : 0, &e)
                       : err_set(&e, DUST_NOMEM, "out of memory");

    if (rv != DUST_OK) {
        complain(EXIT_OK, rv == DUST_REFUSED ? "%s is read-only for the program: %s" : "%s: %s", path, e.text);
    }
    if (s == NULL || (rv != DUST_OK && rv != DUST_REFUSED)) {
        free(s);
        return NULL;
    }
    memcpy(s->path, path, strlen(path) + 1);
    for (enum view_file file = 0; s->view != NULL && file < VIEW_FILES; file++) {
        fstat(view_descriptor(s->view, file), &s->files[file]);
    }
    return s;
}

struct shown *shown_add(struct shown_list *list, const char *path, bool may_create)
{
    struct shown *s;

    pthread_mutex_lock(&list->adding);
    s = shown_at(list, path);
    if (s == NULL && list->settings.open_member(path, may_create) && (s = make(&list->settings, path)) != NULL) {
        s->next = list->first;
        list->first = s;
    }
    pthread_mutex_unlock(&list->adding);
    return s;
}

/* Returns the entry of the path, which has no descriptor if it is new. NULL: the list is full. */
static struct named *find_or_add(struct named **first, const char *path, unsigned most)
{
    unsigned count = 0;
    struct named *n;

    for (n = *first; n != NULL && strcmp(n->path, path) != 0; n = n->next) {
        count++;
    }
    if (n == NULL && count < most && (n = malloc(sizeof *n + strlen(path) + 1)) != NULL) {
        *n = (struct named){.next = *first, .fd = -1};
        memcpy(n->path, path, strlen(path) + 1);
        *first = n;
    }
    return n;
}

int shown_real_file(const char *path)
{
    static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    static struct named *opened;
    struct named *n;
    int fd = -1;

    pthread_mutex_lock(&mutex);
    n = find_or_add(&opened, path, UINT32_MAX);
    errno = ENOMEM;
    if (n != NULL) {
        fd = n->fd = n->fd >= 0 ? n->fd : open(path, O_RDONLY | O_CLOEXEC);
    }
    pthread_mutex_unlock(&mutex);
    return fd;
}

bool shown_is_new_warning(struct shown_list *list, const char *path)
{
    const struct named *before;
    bool is_new;

    pthread_mutex_lock(&list->giving);
    before = list->named;
    find_or_add(&list->named, path, WARNINGS_MAX);
    is_new = list->named != before;
    pthread_mutex_unlock(&list->giving);
    return is_new;
}
