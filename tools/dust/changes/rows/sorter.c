#include "tools/dust/changes/rows/sorter.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/common/unnamed_file.h"
#include "vfs/util/fd.h"

#define RUN_MAX ((size_t)256 << 10)
#define READ_AHEAD 128u
#define ITEM_SIZE sizeof(struct sort_item)

struct sorted_run {
    uint64_t next, end; /* items of the file */
    unsigned at, n;
    struct sort_item items[READ_AHEAD];
};

static size_t run_max(const struct sorter *s)
{
    return s->run_max != 0 ? s->run_max : RUN_MAX;
}

void sorter_clear(struct sorter *s)
{
    if (s->has_file) {
        close(s->fd);
    }
    buffer_free(&s->items);
    free(s->runs);
    free((void *)s->heap);
    *s = (struct sorter){.dir = s->dir, .run_max = s->run_max};
}

static int compare_items(const void *left, const void *right)
{
    const struct sort_item *a = left, *b = right;

    for (size_t i = 0; i < sizeof a->words / sizeof *a->words; i++) {
        if (a->words[i] != b->words[i]) {
            return a->words[i] < b->words[i] ? -1 : 1;
        }
    }
    return 0;
}

static void sort_in_memory(struct sorter *s)
{
    if (s->items.len != 0) {
        qsort(s->items.data, s->items.len / ITEM_SIZE, ITEM_SIZE, compare_items);
    }
}

static int file_failed(const struct sorter *s, int errnum, struct err *e)
{
    return err_sys(e, errnum, "cannot use a temporary file in %s", s->dir);
}

/* Sorts the items in memory, and appends them to the temporary file as one run. */
static int write_run(struct sorter *s, struct err *e)
{
    if (!s->has_file && (s->fd = open_unnamed(s->dir)) < 0) {
        return file_failed(s, errno, e);
    }
    s->has_file = true;
    sort_in_memory(s);
    if (!fd_write_all(s->fd, s->items.data, s->items.len, FD_POSITION)) {
        return file_failed(s, errno, e);
    }
    s->n_written += s->items.len / ITEM_SIZE;
    s->items.len = 0;
    return DUST_OK;
}

int sorter_add(struct sorter *s, const struct sort_item *item, struct err *e)
{
    if (!buffer_append(&s->items, item, ITEM_SIZE)) {
        return out_of_memory(e);
    }
    return s->items.len == run_max(s) * ITEM_SIZE ? write_run(s, e) : DUST_OK;
}

static int read_ahead(const struct sorter *s, struct sorted_run *run, struct err *e)
{
    ssize_t n;

    run->at = 0;
    run->n = run->end - run->next < READ_AHEAD ? (unsigned)(run->end - run->next) : READ_AHEAD;
    n = pread(s->fd, run->items, run->n * ITEM_SIZE, (off_t)(run->next * ITEM_SIZE));
    run->next += run->n;
    return n == (ssize_t)(run->n * ITEM_SIZE) ? DUST_OK : file_failed(s, n < 0 ? errno : EIO, e);
}

static bool comes_before(const struct sorted_run *a, const struct sorted_run *b)
{
    return compare_items(&a->items[a->at], &b->items[b->at]) < 0;
}

/* Moves a run down the heap, which keeps the run with the smallest next item at its top. */
static void sift_down(struct sorter *s, size_t i)
{
    for (size_t child; (child = 2 * i + 1) < s->n_runs; i = child) {
        struct sorted_run *run = s->heap[i];

        child += child + 1 < s->n_runs && comes_before(s->heap[child + 1], s->heap[child]);
        if (!comes_before(s->heap[child], run)) {
            return;
        }
        s->heap[i] = s->heap[child];
        s->heap[child] = run;
    }
}

/* Sorts the items in memory or, if they have gone to the file, prepares the merge of its sorted runs. */
int sorter_sort(struct sorter *s, struct err *e)
{
    int rv;

    if (!s->has_file) {
        sort_in_memory(s);
        return DUST_OK;
    }
    rv = write_run(s, e);
    buffer_free(&s->items);

    /* Every run but the last is full, so their places in the file follow from the number of items. */
    s->n_runs = (size_t)((s->n_written + run_max(s) - 1) / run_max(s));
    s->runs = calloc(s->n_runs + 1, sizeof *s->runs);
    s->heap = (struct sorted_run **)calloc(s->n_runs + 1, sizeof(struct sorted_run *));
    if (s->runs == NULL || s->heap == NULL) {
        return out_of_memory(e);
    }
    for (size_t i = 0; rv == DUST_OK && i < s->n_runs; i++) {
        s->heap[i] = &s->runs[i];
        s->runs[i].next = (uint64_t)i * run_max(s);
        s->runs[i].end = i + 1 < s->n_runs ? s->runs[i].next + run_max(s) : s->n_written;
        rv = read_ahead(s, &s->runs[i], e);
    }

    /* Build the heap through which sorter_next merges the runs. */
    for (size_t i = s->n_runs; rv == DUST_OK && i-- > 0;) {
        sift_down(s, i);
    }
    return rv;
}

/* Gives the next item in sorted order. */
int sorter_next(struct sorter *s, struct sort_item *out, struct err *e)
{
    struct sorted_run *run;
    int rv = DUST_OK;

    /* Items are left in memory only if the sorter has needed no file. */
    if (s->next < s->items.len) {
        memcpy(out, s->items.data + s->next, ITEM_SIZE);
        s->next += ITEM_SIZE;
        return DUST_OK;
    }
    if (s->n_runs == 0) {
        return DUST_NOTFOUND;
    }
    run = s->heap[0];
    *out = run->items[run->at++];

    /* A run that is used up leaves the heap. One that has only used up its buffer reads more. */
    if (run->at == run->n && run->next == run->end) {
        s->heap[0] = s->heap[--s->n_runs];
    } else if (run->at == run->n) {
        rv = read_ahead(s, run, e);
    }
    sift_down(s, 0);
    return rv;
}
