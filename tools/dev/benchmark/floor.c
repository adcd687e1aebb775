/* What no commit to a majority of three can do without, and nothing else: a message over nanomsg, a block written durably on
 * either side, at the same time, and the answer. No SQL, no Raft, no third member, and no thread but nanomsg's own.
 *
 * The target is the file to write. Two workers are told `lead OWN OTHER` and `follow OWN OTHER`, with their addresses; then the first
 * one takes inserts, of one connection. */
#include <errno.h>
#include <fcntl.h>
#include <nanomsg/nn.h>
#include <nanomsg/pipeline.h>
#include <nanomsg/tcp.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/dev/benchmark/driver.h"

#define BLOCK 4096
#define BLOCKS 1024
#define MESSAGE 256 /* bytes: about those of a one-row insert */

static struct side {
    _Alignas(BLOCK) char block[BLOCK];
    int file, in, out;
    unsigned written;
} side;

static bool store(struct side *s)
{
    return pwrite(s->file, s->block, BLOCK, (off_t)(s->written++ % BLOCKS) * BLOCK) == BLOCK;
}

static bool tell(struct side *s)
{
    return nn_send(s->out, s->block, MESSAGE, 0) == MESSAGE;
}

static bool hear(struct side *s)
{
    return nn_recv(s->in, s->block, MESSAGE, 0) == MESSAGE;
}

static bool insert(void *s, uint64_t unique)
{
    (void)unique;
    return tell(s) && store(s) && hear(s);
}

static void *follow(void *s)
{
    while (hear(s) && store(s) && tell(s)) {
    }
    return NULL;
}

/* As a file of dust's log: past the page cache where that can be had, and all of it written before. */
static bool make_file(struct side *s, const char *path)
{
    s->file = open(path, O_WRONLY | O_CREAT | O_DSYNC, 0600);
    if (s->file < 0) {
        return false;
    }
    fcntl(s->file, F_SETFL, O_DIRECT);
    while (s->written < BLOCKS) {
        if (!store(s)) {
            return false;
        }
    }
    return true;
}

static bool make_sockets(struct side *s, const char *own, const char *other, int patience_ms)
{
    const int yes = 1;

    s->in = nn_socket(AF_SP, NN_PULL);
    s->out = nn_socket(AF_SP, NN_PUSH);
    return nn_setsockopt(s->in, NN_SOL_SOCKET, NN_RCVTIMEO, &patience_ms, sizeof patience_ms) == 0 &&
           nn_setsockopt(s->out, NN_SOL_SOCKET, NN_SNDTIMEO, &patience_ms, sizeof patience_ms) == 0 &&
           nn_setsockopt(s->out, NN_TCP, NN_TCP_NODELAY, &yes, sizeof yes) == 0 && nn_bind(s->in, own) >= 0 &&
           nn_connect(s->out, other) >= 0;
}

static const char *error(void *s)
{
    (void)s;
    return nn_strerror(errno);
}

static bool begin(const char *target, const char *statement, char *why)
{
    char role[8], own[64], other[64];
    pthread_t thread;
    bool leads;

    if (sscanf(statement, "%7s %63s %63s", role, own, other) != 3) {
        snprintf(why, WHY_MAX, "lead or follow, and two addresses");
        return false;
    }
    leads = strcmp(role, "lead") == 0;
    if (!make_file(&side, target) || !make_sockets(&side, own, other, leads ? 10000 : -1) ||
        (!leads && (errno = pthread_create(&thread, NULL, follow, &side)) != 0)) {
        snprintf(why, WHY_MAX, "%s", error(&side));
        return false;
    }
    return true;
}

static void *open_conn(const char *target, const struct job *job, char *why)
{
    (void)target;
    if (job->work != WORK_INSERT || job->threads != 1) {
        snprintf(why, WHY_MAX, "the floor is that of one writer");
        return NULL;
    }
    return &side;
}

static void close_conn(void *s)
{
    (void)s;
}

const struct driver driver = {.open = open_conn, .insert = insert, .error = error, .close = close_conn, .sql = begin};
