#include "tools/dust/http/data/once.h"

#include <microhttpd.h>
#include <pthread.h>
#include <string.h>

#include "tools/dust/http/core/params.h"
#include "tools/dust/http/core/reply.h"

#define ID_MAX 64

static struct {
    pthread_mutex_t mutex;
    char ids[ONCE_IDS][ID_MAX + 1];
    size_t oldest;
} seen = {.mutex = PTHREAD_MUTEX_INITIALIZER};

/* Returns false if it was there already. */
static bool add_id(const char *id)
{
    bool is_new = true;

    pthread_mutex_lock(&seen.mutex);
    for (size_t i = 0; i < ONCE_IDS && is_new; i++) {
        is_new = strcmp(seen.ids[i], id) != 0;
    }
    if (is_new) {
        memcpy(seen.ids[seen.oldest], id, strlen(id) + 1);
        seen.oldest = (seen.oldest + 1) % ONCE_IDS;
    }
    pthread_mutex_unlock(&seen.mutex);
    return is_new;
}

bool once_admit(struct http_request *r)
{
    const char *id = param_text(r, "request_id");

    if (id == NULL) {
        return true;
    }
    if (id[0] == '\0' || strlen(id) > ID_MAX) {
        reply_error(r, MHD_HTTP_BAD_REQUEST, "request_id must have from 1 to %d bytes", ID_MAX);
    } else if (!add_id(id)) {
        reply_error(r, MHD_HTTP_CONFLICT,
            "a request with this request_id has come before, so this one was not run. Check whether the first has "
            "committed");
    }
    return r->status == 0;
}
