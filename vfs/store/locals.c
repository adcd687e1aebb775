/* Pages are made in chunks, which are freed again when none is in use and there are many. The first chunks are on the
 * heap, and the others in scratch files. */
#include "vfs/store/locals.h"

#include <libgen.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "vfs/util/scratch.h"

#define CHUNK 64u          /* pages */
#define CHUNKS_MAX 65536u
#define CHUNKS_KEPT 16u    /* when nothing is being written, at most */

struct locals {
    pthread_mutex_t mutex;
    uint32_t page_size;
    uint32_t n_chunks, used;
    uint32_t heap_chunks; /* how many may be on the heap */
    char *path;
    const char *dir; /* of that path */
    struct scratch scratch;
    uint32_t *free_list; /* numbers, the next one last; as long as there are pages */
    uint32_t n_free, room;
    uint8_t *_Atomic chunk[CHUNKS_MAX];
};

struct locals *locals_new(uint32_t page_size, const char *path)
{
    struct locals *l = calloc(1, sizeof *l);

    if (l == NULL || (l->path = strdup(path)) == NULL) {
        free(l);
        return NULL;
    }
    pthread_mutex_init(&l->mutex, NULL);
    l->page_size = page_size;
    l->heap_chunks = (uint32_t)(SCRATCH_AFTER_BYTES / CHUNK / page_size);
    l->dir = dirname(l->path);
    return l;
}

/* `keep` is at most heap_chunks. */
static void shrink(struct locals *l, uint32_t keep)
{
    while (l->n_chunks > keep) {
        l->n_chunks--;
        if (l->n_chunks < l->heap_chunks) {
            free(atomic_load(&l->chunk[l->n_chunks]));
        }
        atomic_store(&l->chunk[l->n_chunks], NULL);
    }
    scratch_free(&l->scratch);
    l->n_free = 0;
    for (uint32_t i = keep * CHUNK; i >= 1; i--) {
        l->free_list[l->n_free++] = i;
    }
}

void locals_delete(struct locals *l)
{
    if (l != NULL) {
        shrink(l, 0);
        free(l->free_list);
        free(l->path);
        pthread_mutex_destroy(&l->mutex);
        free(l);
    }
}

/* For the numbers of one more chunk. */
static bool make_room(struct locals *l)
{
    uint32_t need = (l->n_chunks + 1) * CHUNK, more = l->room * 2 > need ? l->room * 2 : need;
    uint32_t *list = need > l->room ? realloc(l->free_list, more * sizeof *list) : l->free_list;

    if (list != NULL && need > l->room) {
        l->free_list = list;
        l->room = more;
    }
    return list != NULL;
}

/* Under the mutex. At the limit it is as if a disk were full: after any other error SQLite keeps what the statement had
 * done, and half a change of a tree with it, and lets it be committed. */
static int grow(struct locals *l, struct err *e)
{
    size_t size = (size_t)CHUNK * l->page_size;
    void *chunk;

    if (l->n_chunks == CHUNKS_MAX) {
        return err_set(e, DUST_FULL,
            "this process's open transactions have reached the limit of %u changed pages: use smaller transactions",
            CHUNKS_MAX * CHUNK);
    }
    if (!make_room(l)) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    if (l->n_chunks >= l->heap_chunks) {
        int rv = scratch_take(&l->scratch, l->dir, size, &chunk, e);

        if (rv != DUST_OK) {
            return rv;
        }
    } else if ((chunk = malloc(size)) == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    atomic_store(&l->chunk[l->n_chunks], chunk);
    for (uint32_t i = CHUNK; i >= 1; i--) {
        l->free_list[l->n_free++] = l->n_chunks * CHUNK + i;
    }
    l->n_chunks++;
    return DUST_OK;
}

int locals_take(struct locals *l, uint32_t *number, struct err *e)
{
    int rv;

    pthread_mutex_lock(&l->mutex);
    rv = l->n_free != 0 ? DUST_OK : grow(l, e);
    if (rv == DUST_OK) {
        *number = l->free_list[--l->n_free];
        l->used++;
    }
    pthread_mutex_unlock(&l->mutex);
    return rv;
}

void locals_give(struct locals *l, uint32_t number)
{
    uint32_t keep = l->heap_chunks < CHUNKS_KEPT ? l->heap_chunks : CHUNKS_KEPT;

    pthread_mutex_lock(&l->mutex);
    l->free_list[l->n_free++] = number;
    l->used--;
    if (l->used == 0 && l->n_chunks > keep) {
        shrink(l, keep);
    }
    pthread_mutex_unlock(&l->mutex);
}

uint8_t *locals_page(const struct locals *l, uint32_t number)
{
    return atomic_load_explicit(&l->chunk[(number - 1) / CHUNK], memory_order_relaxed) +
           (size_t)((number - 1) % CHUNK) * l->page_size;
}
