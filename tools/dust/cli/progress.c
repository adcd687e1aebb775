/* How far something has come, in one line that is written over and over. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "tools/dust/common/member_path.h"
#include "tools/dust/common/progress_line.h"
#include "tools/dust/cli/progress.h"
#include "vfs/util/clock.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/partial.h"

#define EVERY_MS 200

struct progress {
    const char *file;
    struct byte_progress bytes;
    pthread_t thread;
    pthread_mutex_t mutex;
    pthread_cond_t cond;
    bool over;
};

static int64_t size_of(const char *file, const char *behind)
{
    char path[4096], real[REAL_PATH_SIZE];
    struct stat st;

    file = real_path(file, real);
    return snprintf(path, sizeof path, "%s%s", file, behind) < (int)sizeof path && stat(path, &st) == 0
               ? (int64_t)st.st_blocks * 512
               : 0;
}

int64_t progress_bytes(const char *file)
{
    return size_of(file, "") + size_of(file, PARTIAL_RESULT) + size_of(file, DATA_SUFFIX "/" DATA_INCOMING);
}

static void *show(void *arg)
{
    struct progress *p = arg;

    pthread_mutex_lock(&p->mutex);
    while (!p->over) {
        struct timespec until = deadline_in_ms(EVERY_MS);

        p->bytes.done = progress_bytes(p->file);
        if (progress_has_terminal()) {
            byte_progress_show(&p->bytes);
        } else {
            byte_progress_add(&p->bytes, 0);
        }
        pthread_cond_timedwait(&p->cond, &p->mutex, &until);
    }
    pthread_mutex_unlock(&p->mutex);
    byte_progress_end(&p->bytes);
    return NULL;
}

struct progress *progress_begin(const char *what, const char *file, int64_t whole)
{
    return progress_has_terminal() ? progress_begin_logged(what, file, whole) : NULL;
}

struct progress *progress_begin_logged(const char *what, const char *file, int64_t whole)
{
    struct progress *p = calloc(1, sizeof *p);

    if (p == NULL) {
        return NULL;
    }
    p->file = file;
    byte_progress_begin(&p->bytes, what, whole);
    pthread_mutex_init(&p->mutex, NULL);
    cond_init_monotonic(&p->cond);
    if (pthread_create(&p->thread, NULL, show, p) != 0) {
        free(p);
        return NULL;
    }
    return p;
}

void progress_end(struct progress *p)
{
    if (p == NULL) {
        return;
    }
    pthread_mutex_lock(&p->mutex);
    p->over = true;
    pthread_cond_signal(&p->cond);
    pthread_mutex_unlock(&p->mutex);
    pthread_join(p->thread, NULL);
    pthread_cond_destroy(&p->cond);
    pthread_mutex_destroy(&p->mutex);
    free(p);
}
