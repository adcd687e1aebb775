/* shown - the databases that one run of a program has opened, each with its view. They stay until the run ends.
 *
 * Any thread. Finding one takes no lock. */
#ifndef DUST_TOOLS_VIEW_SHOWN_H
#define DUST_TOOLS_VIEW_SHOWN_H

#include <pthread.h>
#include <stdatomic.h>
#include <sys/stat.h>

#include "tools/view/filter.h"
#include "tools/view/view.h"

struct shown {
    struct shown *next;
    struct view *view; /* NULL: this member cannot be shown, and the program gets the real file */
    struct stat files[VIEW_FILES];
    char path[];
};

/* What the views need from the command. */
struct view_settings {
    const struct filter *filter;
    const char *patterns;                                   /* DUST_DB; may be NULL */
    bool (*open_member)(const char *path, bool may_create); /* it prints why it fails */
    const char *locked_path;                                /* the member whose commits need `token`; may be NULL */
    uint64_t token;
};

struct shown_list {
    struct view_settings settings;
    struct shown *_Atomic first;
    pthread_mutex_t adding, giving;
    struct named *named; /* under `giving`: the files that a warning was printed for */
};

void shown_init(struct shown_list *list, struct view_settings settings);

/* No other call may be under way. */
void shown_free(struct shown_list *list);

struct shown *shown_at(struct shown_list *list, const char *path);

/* The one whose private file this is, or NULL. */
struct shown *shown_with(struct shown_list *list, const struct stat *st, enum view_file *file);

/* Starts the member if need be. NULL: that failed, and the reason is printed. */
struct shown *shown_add(struct shown_list *list, const char *path, bool may_create);

/* A descriptor of a member's real file, for reading. It is never closed, because that would release the locks of a
 * checkpoint in this process. -1, with errno. */
int shown_real_file(const char *path);

/* Is this the first time that it is asked for this path? */
bool shown_is_new_warning(struct shown_list *list, const char *path);

#endif
