#include "tools/dust/cli/unfinished.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/util/folder.h"
#include "tools/dust/cli/companion.h"
#include "tools/dust/cli/destination.h"
#include "tools/dust/cli/temporary.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/text.h"
#include "vfs/paths/partial.h"
#include "vfs/util/file_tests.h"

#define TEMPORARY_NAMES 1000

struct work {
    struct partial partial;
    bool is_held;
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct work staged, temporary;
static char destination[REAL_PATH_SIZE];

static int begin(struct work *w, const char *dest, struct err *e)
{
    int rv;

    signal(SIGXFSZ, SIG_IGN); /* a limit on the size of files becomes an error like a full disk */
    pthread_mutex_lock(&mutex);
    rv = partial_begin(&w->partial, dest, e);
    w->is_held = rv == DUST_OK;
    pthread_mutex_unlock(&mutex);
    return rv;
}

/* The caller holds the mutex. */
static void end(struct work *w)
{
    if (w->is_held) {
        partial_end(&w->partial);
    }
    w->is_held = false;
}

int unfinished_begin(char **dest)
{
    char real[REAL_PATH_SIZE];
    struct stat st;
    struct err e;
    bool is_link = lstat(*dest, &st) == 0 && S_ISLNK(st.st_mode);

    snprintf(destination, sizeof destination, "%s", is_link ? destination_real_path(*dest, real) : *dest);
    for (size_t n = strlen(destination); n > 1 && destination[n - 1] == '/'; n--) {
        destination[n - 1] = '\0';
    }
    if (destination[0] == '\0' || folder_check_new(destination, &e) != DUST_OK) {
        return EXIT_OK;
    }
    if (begin(&staged, destination, &e) != DUST_OK) {
        return complain(e.code == DUST_BUSY ? EXIT_BUSY : EXIT_FAILED, "%s", e.text);
    }
    text_show_as(PARTIAL_RESULT, "");
    *dest = staged.partial.result;
    return EXIT_OK;
}

const char *unfinished_destination(const char *path)
{
    return strcmp(path, staged.partial.result) == 0 ? destination : path;
}

/* The companion comes first, so that a database with its name always has its files. */
static int publish(void)
{
    char from[RESTORED_PATH_SIZE], to[RESTORED_PATH_SIZE];
    struct err e;

    if (file_exists(companion_of(staged.partial.result, from))) {
        if (companion_create(destination, to) != EXIT_OK) {
            return EXIT_FAILED;
        }
        if (rename(from, to) != 0) {
            return complain(EXIT_FAILED, "cannot create %s: %s", to, strerror(errno));
        }
    }
    if (partial_publish(&staged.partial, destination, &e) != DUST_OK ||
        folder_flush_parent(destination, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s", e.text);
    }
    return EXIT_OK;
}

/* A backup of a directory that has failed for some databases leaves the others as DEST.partial. */
static void keep_incomplete(void)
{
    char from[RESTORED_PATH_SIZE], to[RESTORED_PATH_SIZE];

    snprintf(from, sizeof from, "%s.partial", staged.partial.result);
    snprintf(to, sizeof to, "%s.partial", destination);
    if (!file_exists(from) || (!file_exists(to) && rename(from, to) == 0)) {
        return;
    }
    log_notice("%s is taken, so these copies are below %s" PARTIAL_SUFFIX
               " instead, until the next backup to this name",
        to, destination);
    partial_leave(&staged.partial);
    staged.is_held = false;
}

int unfinished_publish(int status)
{
    int rv = EXIT_OK;

    pthread_mutex_lock(&mutex);
    if (staged.is_held && file_exists(staged.partial.result)) {
        rv = publish();
    } else if (staged.is_held) {
        keep_incomplete();
    }
    end(&staged);
    pthread_mutex_unlock(&mutex);
    return rv != EXIT_OK ? rv : status;
}

void unfinished_discard(void)
{
    pthread_mutex_lock(&mutex);
    end(&staged);
    pthread_mutex_unlock(&mutex);
}

/* It takes the first name that no running command has, and so deletes what a killed one has left under it. */
int unfinished_begin_temporary(const char **path)
{
    char name[REAL_PATH_SIZE], real[REAL_PATH_SIZE];
    const char *directory = real_path(temporary_directory(), real);
    struct err e;

    for (unsigned n = 1; n <= TEMPORARY_NAMES; n++) {
        snprintf(name, sizeof name, "%.4000s/pipe-%u-%u", directory, (unsigned)geteuid(), n);
        if (begin(&temporary, name, &e) == DUST_OK) {
            *path = temporary.partial.result;
            return EXIT_OK;
        }
    }
    return complain(EXIT_FAILED, "%s. Set TMPDIR to a directory with room for a copy of the database", e.text);
}

void unfinished_end_temporary(void)
{
    pthread_mutex_lock(&mutex);
    end(&temporary);
    pthread_mutex_unlock(&mutex);
}

void unfinished_abandon(void)
{
    pthread_mutex_lock(&mutex);
    if (!staged.is_held && !temporary.is_held) {
        pthread_mutex_unlock(&mutex);
        return;
    }

    /* The mutex stays locked, so that the main thread cannot go on with what is left. */
    end(&staged);
    end(&temporary);
}
