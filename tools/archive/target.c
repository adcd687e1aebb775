#include "tools/archive/target.h"

#include <ctype.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "raft/replication/archivers.h"

#define FIRST_PAUSE_MS 100u
#define PAUSE_SLICE_MS 50u

bool url_decode(const char *text, size_t len, char *out, size_t size)
{
    size_t n = 0;

    for (size_t i = 0; i < len; i++, n++) {
        char c = text[i];

        if (c == '%' && len - i > 2 && isxdigit((unsigned char)text[i + 1]) && isxdigit((unsigned char)text[i + 2])) {
            const char hex[] = {text[i + 1], text[i + 2], '\0'};

            c = (char)strtol(hex, NULL, 16);
            i += 2;
        }
        if (c == '\0' || n + 1 >= size) {
            return false;
        }
        out[n] = c;
    }
    out[n] = '\0';
    return true;
}

int target_open(const char *url, const atomic_bool *cancelled, unsigned attempts, struct target **out, struct err *e)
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
        (*out)->attempts = attempts;
    }
    return rv;
}

void target_close(struct target *t)
{
    if (t != NULL) {
        t->methods->close(t);
    }
}

/* Waits before the next attempt, if there is to be one. */
static bool tries_again(const struct target *t, int rv, unsigned *attempts)
{
    if (rv != DUST_AGAIN || ++*attempts >= t->attempts) {
        return false;
    }
    for (unsigned ms = 0; ms < FIRST_PAUSE_MS << (*attempts - 1) && !target_is_cancelled(t); ms += PAUSE_SLICE_MS) {
        poll(NULL, 0, PAUSE_SLICE_MS);
    }
    return !target_is_cancelled(t);
}

int target_create(struct target *t, struct err *e)
{
    return t->methods->create != NULL ? t->methods->create(t, e) : DUST_OK;
}

int target_get(struct target *t, const char *name, size_t limit, struct buffer *out, struct err *e)
{
    unsigned attempts = 0;
    int rv;

    do {
        out->len = 0;
        rv = t->methods->get(t, name, limit, out, e);
    } while (tries_again(t, rv, &attempts));
    return rv == DUST_NOTFOUND ? err_set(e, rv, "%s is missing", name) : rv;
}

int target_put(struct target *t, const char *name, const struct buffer *data, enum put_mode mode, struct err *e)
{
    unsigned attempts = 0;
    int rv;

    do {
        rv = t->methods->put(t, name, data, mode, e);
    } while (tries_again(t, rv, &attempts));
    return rv;
}

int target_remove(struct target *t, const char *name, struct err *e)
{
    unsigned attempts = 0;
    int rv;

    do {
        rv = t->methods->remove(t, name, e);
    } while (tries_again(t, rv, &attempts));
    return rv;
}

/* A listing that is repeated goes on after the last name. */
struct listing {
    listed_fn listed;
    void *ctx;
    char last[1024];
};

static bool note_listed(void *ctx, const char *name)
{
    struct listing *l = ctx;

    if (strlen(name) < sizeof l->last) {
        memcpy(l->last, name, strlen(name) + 1);
    }
    return l->listed(l->ctx, name);
}

int target_list(struct target *t, const char *folder, const char *after, listed_fn listed, void *ctx, struct err *e)
{
    struct listing l = {.listed = listed, .ctx = ctx};
    char from[sizeof l.last];
    unsigned attempts = 0;
    int rv;

    strncpy(l.last, after, sizeof l.last - 1);
    do {
        memcpy(from, l.last, sizeof from);
        rv = t->methods->list(t, folder, from, note_listed, &l, e);
    } while (tries_again(t, rv, &attempts));
    return rv;
}
