/* tools/dust/run/view: a program's writes to its database, WAL, WAL index and journal. The input is a list of calls (view_steps.h), which
 * go to a real view on a member in memory.
 *
 * Whatever is committed has a valid header, and a size that the program has written. A call that is made again hides no
 * failure, and commits nothing. */
#include <semaphore.h>
#include <signal.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tests/fuzz/fuzz.h"
#include "tests/fuzz/view_steps.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/processes.h"
#include "tools/dust/run/view/view_impl.h"
#include "vfs/format/mark.h"
#include "vfs/format/new_header.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/byte_lock.h"

#define STEPS_MAX 40
#define FILE_BYTES_MAX ((rlim_t)16 << 20)

/* ---- the member. Only its first page has content ---- */

struct dfile {
    uint8_t page[VIEW_FUZZ_PAGE];
};

static struct dfile head;
static bool has_majority;
static uint64_t backed_bytes; /* how large the program's calls can have made the database */
static sem_t closing;

static uint64_t size_of(struct dfile *f)
{
    return (uint64_t)header_n_pages(f->page) * header_page_size(f->page);
}

static int pin(struct dfile *f, struct err *e)
{
    (void)e;
    *f = head;
    return DUST_OK;
}

static int begin(struct dfile *f, uint32_t timeout_ms, struct err *e)
{
    (void)timeout_ms;
    return pin(f, e);
}

static bool is_newest(struct dfile *f)
{
    return header_change_counter(f->page) == header_change_counter(head.page);
}

static size_t part_in_first_page(size_t n, uint64_t offset)
{
    return n < VIEW_FUZZ_PAGE - offset ? n : (size_t)(VIEW_FUZZ_PAGE - offset);
}

static int read_bytes(struct dfile *f, void *out, size_t n, uint64_t offset, struct err *e)
{
    (void)e;
    memset(out, 0, n);
    if (offset < VIEW_FUZZ_PAGE) {
        memcpy(out, f->page + offset, part_in_first_page(n, offset));
    }
    return DUST_OK;
}

static int write_bytes(struct dfile *f, const void *bytes, size_t n, uint64_t offset, struct err *e)
{
    (void)e;
    check(offset + n <= backed_bytes + PAGE_SIZE_MAX);
    if (offset < VIEW_FUZZ_PAGE) {
        memcpy(f->page + offset, bytes, part_in_first_page(n, offset));
    }
    return DUST_OK;
}

static int commit(struct dfile *f, struct err *e)
{
    check(header_valid(f->page) && size_of(f) != 0 && size_of(f) <= backed_bytes + PAGE_SIZE_MAX);
    if (!has_majority || header_change_counter(f->page) != header_change_counter(head.page) + 1) {
        return err_set(e, DUST_VOID, "it was aborted");
    }
    head = *f;
    backed_bytes += size_of(f);
    return DUST_OK;
}

static void tell_changes(struct dfile *older, struct dfile *newer, direct_changed_fn changed, void *ctx)
{
    if (memcmp(older, newer, sizeof *older) != 0) {
        changed(ctx, 0, VIEW_FUZZ_PAGE);
    }
}

static uint64_t locate(struct dfile *f, struct head_page *out)
{
    *out = (struct head_page){.fd = -1};
    return header_change_counter(f->page);
}

/* The view's own thread stays here, so that an input always has the same effect. */
static int wait_for_close(struct dfile *f, uint64_t *index, uint32_t timeout_ms, struct err *e)
{
    (void)f, (void)timeout_ms, (void)e;
    *index = 0;
    sem_wait(&closing);
    return DUST_OK;
}

static bool never(struct dfile *f)
{
    (void)f;
    return false;
}

static bool always(struct dfile *f)
{
    (void)f;
    return true;
}

static enum consistency level_of(struct dfile *f)
{
    (void)f;
    return CONSISTENCY_CURRENT;
}

static void ignore(struct dfile *f)
{
    (void)f;
}

static void ignore_token(struct dfile *f, uint64_t token)
{
    (void)f, (void)token;
}

static void ignore_shown(struct dfile *f, bool is_shown)
{
    (void)f, (void)is_shown;
}

static const struct run_api in_memory = {.level_of = level_of,
    .use_lease = always,
    .holds_lease = never,
    .has_left = never,
    .set_token = ignore_token,
    .note_work = ignore,
    .pin = pin,
    .pin_confirmed = pin,
    .queue = begin,
    .begin = begin,
    .release = ignore,
    .is_newest = is_newest,
    .locate = locate,
    .set_shown = ignore_shown,
    .size = size_of,
    .read = read_bytes,
    .write = write_bytes,
    .commit = commit,
    .changes = tell_changes,
    .wait = wait_for_close};

const struct run_api *member_api = &in_memory;

int member_file_open(struct member_file *m, const char *path, struct err *e)
{
    (void)path;
    m->f = must_alloc(sizeof *m->f);
    return pin(m->f, e);
}

void member_file_close(struct member_file *m)
{
    free(m->f);
}

void log_warning(const char *fmt, ...)
{
    (void)fmt;
}

/* The program is this very thread. It counts as asleep, so that its grants can expire. */
bool thread_is_active(pid_t thread)
{
    (void)thread;
    return false;
}

/* ---- the program ---- */

struct program {
    struct view *view;
    int fds[VIEW_FILES]; /* for its locks */
    bool repeats;
};

static struct caller caller_of(long call, enum view_file file, uint64_t second, uint64_t n, uint64_t offset)
{
    return (struct caller){.listener = -1, .thread = getpid(), .call = call, .args = {file, second, n, offset}};
}

static int call_once(const struct program *p, const struct caller *c, const uint8_t *bytes)
{
    enum view_file file = (enum view_file)c->args[0];

    if (c->call == SYS_pwrite64) {
        return view_write(p->view, c, file, bytes, c->args[2], c->args[3]);
    }
    return c->call == SYS_ftruncate ? view_truncate(p->view, c, file, c->args[1]) : view_sync(p->view, c, file);
}

static void call(const struct program *p, struct caller c, const uint8_t *bytes)
{
    bool had_written = p->view->state == VIEW_WRITING && p->view->txn.has_written;
    int error = call_once(p, &c, bytes);
    struct dfile after = head;

    if (p->repeats) {
        int again = call_once(p, &c, bytes);

        check(is_newest(&after));
        check(!had_written || error == 0 || again != 0);
    }
}

static enum view_file input_file(struct input *in)
{
    enum view_file file = (enum view_file)(input_number(in, 1) % VIEW_FILES);

    return file != VIEW_INDEX ? file : VIEW_DATABASE;
}

static void note_size(uint64_t size)
{
    backed_bytes += size <= FILE_BYTES_MAX ? size : 0;
}

static void write_step(const struct program *p, struct input *in)
{
    enum view_file file = input_file(in);
    uint64_t offset = input_number(in, 8);
    size_t n = input_number(in, 2), given = input_number(in, 1);
    uint8_t *bytes = must_alloc(n);

    memset(bytes, 0, n);
    input_bytes(in, bytes, given < n ? given : n);
    note_size(offset + n);
    call(p, caller_of(SYS_pwrite64, file, 0, n, offset), bytes);
    free(bytes);
}

static void truncate_step(const struct program *p, struct input *in)
{
    enum view_file file = input_file(in);
    uint64_t size = input_number(in, 8);

    note_size(size);
    call(p, caller_of(SYS_ftruncate, file, size, 0, 0), NULL);
}

static void lock(const struct program *p, enum view_file file, short type, off_t start, off_t length)
{
    struct caller c = caller_of(SYS_fcntl, file, F_SETLK, 0, 0);

    c.args[0] = (uint64_t)p->fds[file];
    (void)view_lock(p->view, &c, file, &(struct flock){.l_type = type, .l_start = start, .l_len = length});
}

static void lock_step(const struct program *p, short type)
{
    if (p->view->form.is_wal) {
        lock(p, VIEW_INDEX, type, WAL_LOCK_WRITE, 1);
    } else {
        lock(p, VIEW_DATABASE, type, LOCK_BYTE_RESERVED, 1 + LOCK_BYTES_SHARED);
    }
}

static void index_step(const struct program *p, struct input *in)
{
    off_t offset = (off_t)input_number(in, 2);
    uint32_t value = (uint32_t)input_number(in, 4);

    check(pwrite(p->fds[VIEW_INDEX], &value, sizeof value, offset) == sizeof value);
    check(ftruncate(p->fds[VIEW_INDEX], 0) != 0);
}

static void take_step(const struct program *p, struct input *in)
{
    switch (input_number(in, 1) % VIEW_STEPS) {
    case STEP_WRITE:
        write_step(p, in);
        break;
    case STEP_TRUNCATE:
        truncate_step(p, in);
        break;
    case STEP_FLUSH:
        call(p, caller_of(SYS_fsync, VIEW_DATABASE, 0, 0, 0), NULL);
        break;
    case STEP_LOCK:
        lock_step(p, F_WRLCK);
        break;
    case STEP_UNLOCK:
        lock_step(p, F_UNLCK);
        break;
    case STEP_INDEX:
        index_step(p, in);
        break;
    case STEP_OTHER_COMMIT:
        header_advance(head.page);
        pthread_mutex_lock(&p->view->mutex);
        view_refresh(p->view);
        view_unlock(p->view);
        break;
    default:
        has_majority = !has_majority;
    }
}

static void run(const char *path, struct input *in, bool repeats)
{
    static const struct filter no_blocks; /* so the program never seems to have a descriptor of the view's */
    struct program p = {.repeats = repeats};
    char name[64];
    struct err e;

    check(sem_init(&closing, 0, 0) == 0 && view_open(&p.view, path, 0, &no_blocks, &e) == DUST_OK);
    for (enum view_file file = 0; file < VIEW_FILES; file++) {
        snprintf(name, sizeof name, "/proc/self/fd/%d", view_descriptor(p.view, file));
        p.fds[file] = open(name, O_RDWR | O_CLOEXEC);
    }
    for (int i = 0; i < STEPS_MAX && in->left > 0; i++) {
        take_step(&p, in);
    }
    for (enum view_file file = 0; file < VIEW_FILES; file++) {
        close(p.fds[file]);
    }
    view_begin_closing(p.view);
    sem_post(&closing);
    view_close(p.view);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char path[] = "/dev/shm/dust-fuzz-view-XXXXXX";
    struct input in = {data, size};
    uint64_t flags = input_number(&in, 1);

    signal(SIGXFSZ, SIG_IGN);
    check(setrlimit(RLIMIT_FSIZE, &(struct rlimit){FILE_BYTES_MAX, FILE_BYTES_MAX}) == 0);
    check(mkdtemp(path) != NULL && mkdir(DATA_DIR(path), 0700) == 0);
    header_write_placeholder(head.page, VIEW_FUZZ_PAGE);
    if ((flags & VIEW_FUZZ_WAL) != 0) {
        header_advance(head.page); /* a database that has content begins in WAL mode */
    }
    has_majority = true;
    backed_bytes = VIEW_FUZZ_PAGE;
    run(path, &in, (flags & VIEW_FUZZ_REPEATS) != 0);
    unlink(DATA_FILE(path, DATA_ROLLBACK_MODE));
    check(rmdir(DATA_DIR(path)) == 0 && rmdir(path) == 0);
    return 0;
}
