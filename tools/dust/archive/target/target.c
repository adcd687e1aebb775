#include "tools/dust/archive/target/target.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "raft/replication/archivers.h"
#include "vfs/util/clock.h"

#define FIRST_PAUSE_MS 100u
#define LONGEST_PAUSE_MS 2000u
#define PAUSE_SLICE_MS 50u
#define WARN_AFTER_MS 1000u
#define WARN_AGAIN_MS 60000u
#define LISTED_NAME_MAX 1024

/* Opens a directory or an S3 bucket, as the URL's scheme says. */
int target_open(
    const char *url, const atomic_bool *cancelled, struct retries retries, struct target **out, struct err *e)
{
    int rv;

    if (strlen(url) >= ARCHIVER_URL_MAX) {
        rv = err_set(e, DUST_MISUSE, "the URL of an archive can have at most %d bytes", ARCHIVER_URL_MAX - 1);
    } else if (strncasecmp(url, "file://", strlen("file://")) == 0) {
        rv = target_open_directory(url, out, e);
    } else if (strncasecmp(url, "s3://", strlen("s3://")) == 0) {
        rv = target_open_s3(url, out, e);
    } else if (url[0] == '/') {
        rv = err_set(e, DUST_MISUSE, "\"%.200s\" is not the URL of an archive: write file://%.200s", url, url);
    } else {
        rv = err_set(e, DUST_MISUSE,
            "\"%.200s\" is not the URL of an archive: expected file:///PATH or s3://BUCKET/PREFIX",
            strchr(url, '@') == NULL ? url : strrchr(url, '@')); /* a password may come before it */
    }
    if (rv == DUST_OK) {
        (*out)->cancelled = cancelled;
        (*out)->retries = retries;
        /* An S3 server may ignore a conditional write, or carry out a request late (appender.c). */
        (*out)->may_replace = strncasecmp(url, "s3://", strlen("s3://")) == 0;
    }
    return rv;
}

void target_close(struct target *t)
{
    if (t != NULL) {
        t->methods->close(t);
    }
}

/* One request's failures. Begins as zeros. */
struct attempts {
    uint64_t first_ms;
    uint32_t pause_ms;
};

/* Warns that a request is being repeated. It does so once in WARN_AGAIN_MS for the whole process, because a restore has
 * several threads, which all fail together. */
static void warn_of_wait(const struct target *t, const struct err *e)
{
    static _Atomic uint64_t quiet_until_ms;
    uint64_t now = clock_ms(), quiet = atomic_load(&quiet_until_ms);
    char line[ERR_TEXT_MAX + 64];

    if (t->retries.warn != NULL && e != NULL && now >= quiet &&
        atomic_compare_exchange_strong(&quiet_until_ms, &quiet, now + WARN_AGAIN_MS)) {
        snprintf(line, sizeof line, "%s. Trying again for up to %u s (--timeout)", e->text,
            (t->retries.for_ms + 999) / 1000);
        t->retries.warn(line);
    }
}

/* Waits before the next attempt, if there is to be one. */
static bool tries_again(const struct target *t, int rv, struct attempts *a, const struct err *e)
{
    uint64_t now = clock_ms(), end;

    if (a->first_ms == 0) {
        a->first_ms = now;
    }
    end = a->first_ms + t->retries.for_ms;
    if (rv != DUST_AGAIN || now >= end) {
        return false;
    }
    if (now - a->first_ms >= WARN_AFTER_MS) {
        warn_of_wait(t, e);
    }

    /* The pause doubles up to a limit, and ends at the deadline at the latest. */
    a->pause_ms = a->pause_ms == 0 ? FIRST_PAUSE_MS : 2 * a->pause_ms;
    a->pause_ms = a->pause_ms < LONGEST_PAUSE_MS ? a->pause_ms : LONGEST_PAUSE_MS;
    end = now + a->pause_ms < end ? now + a->pause_ms : end;

    /* Sleep in slices, to notice a cancellation. */
    while (clock_ms() < end && !target_is_cancelled(t)) {
        poll(NULL, 0, PAUSE_SLICE_MS);
    }
    return !target_is_cancelled(t);
}

int target_create(struct target *t, struct err *e)
{
    return t->methods->create != NULL ? t->methods->create(t, e) : DUST_OK;
}

int target_check_absence(struct target *t, struct err *e)
{
    return t->methods->create != NULL ? directory_check_absence(t, e) : DUST_OK;
}

int target_check_credentials(struct target *t, const char *name, struct err *e)
{
    return target_is_directory(t) ? DUST_OK : s3_check_credentials(t, name, e);
}

int target_get(struct target *t, const char *name, size_t limit, struct buffer *out, struct err *e)
{
    struct attempts attempts = {.first_ms = 0};
    int rv;

    do {
        out->len = 0;
        rv = t->methods->get(t, name, limit, out, e);
    } while (tries_again(t, rv, &attempts, e));
    return rv == DUST_NOTFOUND ? err_set(e, rv, "%s is missing", name) : rv;
}

struct wanted_size {
    const char *name; /* without its folder */
    uint64_t size;
};

static bool note_size(void *ctx, const char *name, uint64_t size)
{
    struct wanted_size *w = ctx;

    if (strcmp(name, w->name) == 0) {
        w->size = size;
    }
    return strcmp(name, w->name) < 0;
}

static int get_as_listed(struct target *t, const char *name, size_t limit, struct buffer *out, struct err *e)
{
    struct wanted_size w = {.name = strrchr(name, '/') + 1, .size = SIZE_UNLISTED};
    char folder[LISTED_NAME_MAX], before[LISTED_NAME_MAX];
    int rv;

    snprintf(folder, sizeof folder, "%.*s", (int)(w.name - 1 - name), name);
    snprintf(before, sizeof before, "%.*s", (int)strlen(w.name) - 1, w.name);
    out->len = 0;
    rv = t->methods->get(t, name, limit, out, e);
    if (rv == DUST_OK) {
        rv = t->methods->list(t, folder, before, note_size, &w, e);
    }
    if (rv == DUST_OK && w.size != SIZE_UNLISTED && out->len < w.size && out->len < limit) {
        return err_set(e, DUST_AGAIN, "the download of %s was cut after %zu bytes. Check the server, and any proxy",
            name, out->len);
    }
    return rv;
}

int target_get_whole(struct target *t, const char *name, size_t limit, struct buffer *out, struct err *e)
{
    struct attempts attempts = {.first_ms = 0};
    int rv;

    do {
        rv = get_as_listed(t, name, limit, out, e);
    } while (tries_again(t, rv, &attempts, e));
    return rv == DUST_NOTFOUND ? err_set(e, rv, "%s is missing", name) : rv;
}

int target_put(struct target *t, const char *name, const struct buffer *data, enum put_mode mode, struct err *e)
{
    struct attempts attempts = {.first_ms = 0};
    int rv;

    do {
        rv = t->methods->put(t, name, data, mode, e);
    } while (tries_again(t, rv, &attempts, e));
    return rv;
}

int target_remove(struct target *t, const char *name, struct err *e)
{
    struct attempts attempts = {.first_ms = 0};
    int rv;

    do {
        rv = t->methods->remove(t, name, e);
    } while (tries_again(t, rv, &attempts, e));
    return rv;
}

/* A listing that is repeated goes on after the last name. */
struct listing {
    listed_fn listed;
    void *ctx;
    char last[LISTED_NAME_MAX];
};

static bool note_listed(void *ctx, const char *name, uint64_t size)
{
    struct listing *l = ctx;

    if (strlen(name) < sizeof l->last) {
        memcpy(l->last, name, strlen(name) + 1);
    }
    return l->listed(l->ctx, name, size);
}

int target_list(struct target *t, const char *folder, const char *after, listed_fn listed, void *ctx, struct err *e)
{
    struct listing l = {.listed = listed, .ctx = ctx};
    char from[sizeof l.last];
    struct attempts attempts = {.first_ms = 0};
    int rv;

    strncpy(l.last, after, sizeof l.last - 1);
    do {
        /* A repeated listing goes on after the last name, so that the callback gets none twice. */
        memcpy(from, l.last, sizeof from);
        rv = t->methods->list(t, folder, from, note_listed, &l, e);
        attempts.first_ms = strcmp(from, l.last) == 0 ? attempts.first_ms : 0; /* a later page has failed */
    } while (tries_again(t, rv, &attempts, e));
    return rv;
}

int target_list_folders(struct target *t, listed_fn listed, void *ctx, struct err *e)
{
    struct attempts attempts = {.first_ms = 0};
    int rv;

    do {
        rv = t->methods->list(t, "", "", listed, ctx, e);
    } while (tries_again(t, rv, &attempts, e));
    return rv;
}
