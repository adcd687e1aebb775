/* libseccomp only compiles the filter, because its version 2.5 cannot pass the flag that keeps a signal from restarting a
 * commit. */
#include "tools/dust/run/view/filter.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/dust/run/view/seccomp_library.h"
#include "tools/dust/run/view/sqlite_file.h"
#include "tools/dust/run/view/status_page.h"
#include "vfs/util/fd.h"

#ifndef SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
#define SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV (1UL << 5)
#endif

#define BLOCK_MAX 1024
#define BLOCK_MIN 16
#define USUAL_BLOCKS 3
#define USUAL_END 8 /* in blocks */
#define MIDDLE_END 65536
#define LIMIT_MAX 1048576 /* the kernel's table of descriptors grows with the highest number */
#define DATABASES RANGES  /* for trap_range: both ranges of them */
#define UPPER_HALF (__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__ ? 4 : 0) /* its offset in an argument */

#if defined(__x86_64__)
#define ARCH_32_BIT SCMP_ARCH_X86
#define OPEN_32_BIT 5
#elif defined(__aarch64__)
#define ARCH_32_BIT SCMP_ARCH_ARM
#endif

struct compiler {
    const struct seccomp_library *lib;
    scmp_filter_ctx ctx;
    enum filter_scope scope;
    int error;
};

/* Traps the call if its argument, under the mask, has this value. With a mask of 0 it always does. */
static void trap(struct compiler *c, long call, unsigned argument, uint32_t mask, uint32_t value)
{
    struct scmp_arg_cmp test = {.arg = argument, .op = SCMP_CMP_MASKED_EQ, .datum_a = mask, .datum_b = value};

    if (c->error == 0) {
        c->error = -c->lib->rule_add_array(c->ctx, SCMP_ACT_NOTIFY, (int)call, mask != 0, &test);
    }
}

/* Traps the call if its argument is a descriptor in this range, and the test holds, unless that is NULL. */
static void trap_range(struct compiler *c, const struct filter *f, long call, unsigned argument, enum range range,
    const struct scmp_arg_cmp *test)
{
    /* The high bits of a number select the block, and the lowest two the range. The two ranges of databases differ only
     * in the lowest bit, which is then left out. */
    uint32_t mask = ~(uint32_t)(f->block_size - 1) | (range == DATABASES ? RANGE_LOG : RANGE_INDEX);

    for (int i = 0; i < f->n_blocks && c->error == 0; i++) {
        struct scmp_arg_cmp tests[] = {
            SCMP_CMP(argument, SCMP_CMP_MASKED_EQ, mask, (uint32_t)f->blocks[i] + range % RANGES),
            test != NULL ? *test : SCMP_CMP(0, SCMP_CMP_EQ, 0)};

        c->error = -c->lib->rule_add_array(c->ctx, SCMP_ACT_NOTIFY, (int)call, test != NULL ? 2 : 1, tests);
    }
}

struct call_argument {
    long call;
    unsigned argument;
};

/* Adds the rules for calls on descriptors in the view's blocks. */
static void trap_descriptors(struct compiler *c, const struct filter *f)
{
    static const long changes[] = {SYS_write, SYS_pwrite64, SYS_ftruncate, SYS_fsync, SYS_fdatasync};
    static const struct call_argument on_databases[] = {{SYS_close, 0}, {SYS_fstat, 0}, {SYS_statx, 0}, {SYS_mmap, 4},
        {SYS_fallocate, 0}, {SYS_writev, 0}, {SYS_pwritev, 0}, {SYS_pwritev2, 0}, {SYS_sendfile, 0}, {SYS_splice, 2},
        {SYS_copy_file_range, 2}, {SYS_dup, 0}, {SYS_dup3, 0},
#ifdef SYS_dup2
        {SYS_dup2, 0}
#endif
    };
    static const struct call_argument reads[] = {{SYS_read, 0}, {SYS_pread64, 0}, {SYS_readv, 0}, {SYS_preadv, 0},
        {SYS_sendfile, 1}, {SYS_splice, 0}, {SYS_copy_file_range, 0}, {SYS_flock, 0}};

    for (size_t i = 0; i < sizeof changes / sizeof changes[0]; i++) {
        trap_range(c, f, changes[i], 0, DATABASES, NULL);
        trap_range(c, f, changes[i], 0, RANGE_LOG, NULL);
    }
    for (size_t i = 0; i < sizeof on_databases / sizeof on_databases[0]; i++) {
        trap_range(c, f, on_databases[i].call, on_databases[i].argument, DATABASES, NULL);
    }

    /* Reads have to be trapped only for a copy that was not whole when it was opened. */
    for (size_t i = 0; i < sizeof reads / sizeof reads[0]; i++) {
        trap_range(c, f, reads[i].call, reads[i].argument, RANGE_PARTIAL, NULL);
    }
    trap_range(c, f, SYS_lseek, 0, RANGE_PARTIAL, &SCMP_A2(SCMP_CMP_GE, SEEK_DATA));
    trap_range(c, f, SYS_read, 0, RANGE_DATABASE, &SCMP_A2(SCMP_CMP_EQ, HEADER_BYTES)); /* see hand_back */
    trap_range(c, f, SYS_pread64, 0, RANGE_DATABASE, &SCMP_A2(SCMP_CMP_EQ, HEADER_BYTES));

    /* The preloaded library marks the calls that it has found safe with UNTRAPPED (shortcut.h). */
    trap_range(c, f, SYS_preadv2, 0, RANGE_PARTIAL, &SCMP_A5(SCMP_CMP_NE, UNTRAPPED));
    trap_range(c, f, SYS_newfstatat, 0, DATABASES, &SCMP_A3(SCMP_CMP_NE, UNTRAPPED | AT_EMPTY_PATH));
    trap_range(c, f, SYS_fcntl, 0, DATABASES, &SCMP_A1(SCMP_CMP_NE, UNTRAPPED | F_OFD_SETLK));
    trap_range(c, f, SYS_fcntl, 0, RANGE_INDEX, &SCMP_A1(SCMP_CMP_NE, UNTRAPPED | F_OFD_SETLK));
    trap_range(c, f, SYS_fcntl, 0, RANGE_LOG, &SCMP_A1(SCMP_CMP_EQ, F_GET_SHARED));
    if (c->scope == FILTER_ALL) {
        trap_range(c, f, SYS_getdents64, 0, RANGE_DIRECTORY, NULL);
        trap_range(c, f, SYS_dup, 0, RANGE_DIRECTORY, NULL);
    }
}

static void trap_flushes(struct compiler *c)
{
    trap(c, SYS_fsync, 0, 0, 0);
    trap(c, SYS_fdatasync, 0, 0, 0);
    trap(c, SYS_msync, 2, MS_SYNC, MS_SYNC);
    trap(c, SYS_sync, 0, 0, 0);
    trap(c, SYS_syncfs, 0, 0, 0);
    trap(c, SYS_pwritev2, 5, RWF_DSYNC, RWF_DSYNC);
    trap(c, SYS_pwritev2, 5, RWF_SYNC, RWF_SYNC);
}

/* The calls by which an appender can change the middle of its file. A descriptor that is made non-blocking is a socket's. */
static void trap_edits(struct compiler *c)
{
    static const uint32_t overwriting[] = {
        FALLOC_FL_PUNCH_HOLE, FALLOC_FL_ZERO_RANGE, FALLOC_FL_COLLAPSE_RANGE, FALLOC_FL_INSERT_RANGE};
    const struct scmp_arg_cmp ends_appending[] = {
        SCMP_A1(SCMP_CMP_EQ, F_SETFL), SCMP_A2(SCMP_CMP_MASKED_EQ, O_APPEND | O_NONBLOCK, 0)};

    trap(c, SYS_ftruncate, 0, 0, 0);
    for (size_t i = 0; i < sizeof overwriting / sizeof overwriting[0]; i++) {
        trap(c, SYS_fallocate, 1, overwriting[i], overwriting[i]);
    }
    if (c->error == 0) {
        c->error = -c->lib->rule_add_array(c->ctx, SCMP_ACT_NOTIFY, SYS_fcntl, 2, ends_appending);
    }
}

static void trap_opens(struct compiler *c, long call, unsigned flags)
{
    trap(c, call, flags, O_WRONLY, O_WRONLY);
    trap(c, call, flags, O_RDWR, O_RDWR);
    if (c->scope == FILTER_ALL) {
        trap(c, call, flags, O_PATH, 0);
    } else {
        trap(c, call, flags, O_NOFOLLOW | O_DIRECTORY | O_NONBLOCK | O_PATH, O_NOFOLLOW);
    }
}

/* A filter sees nothing of what goes through a ring. Programs fall back on the usual calls, as they must in a container. */
static void disable(struct compiler *c, long call)
{
    if (c->error == 0 && c->scope == FILTER_ALL) {
        c->error = -c->lib->rule_add_array(c->ctx, SCMP_ACT_ERRNO(ENOSYS), (int)call, 0, NULL);
    }
}

/* Adds the rules for calls that name a path, and for listings. A filter cannot read a path, so these apply to every
 * file. */
static void trap_paths(struct compiler *c)
{
#ifdef SYS_open
    trap_opens(c, SYS_open, 1);
    trap(c, SYS_creat, 0, 0, 0);
    trap(c, SYS_unlink, 0, 0, 0);
    trap(c, SYS_rename, 0, 0, 0);
    trap(c, SYS_rmdir, 0, 0, 0);
    trap(c, SYS_link, 0, 0, 0);
#endif
#ifdef SYS_renameat
    trap(c, SYS_renameat, 0, 0, 0);
#endif
    trap(c, SYS_renameat2, 0, 0, 0);
    trap_opens(c, SYS_openat, 2);
    if (c->scope == FILTER_ALL) {
        trap(c, SYS_openat2, 0, 0, 0);
    }
    disable(c, SYS_io_uring_setup);
    trap(c, SYS_unlinkat, 0, 0, 0);
    trap(c, SYS_linkat, 0, 0, 0);
    trap(c, SYS_truncate, 0, 0, 0);

    /* The mask matches a buffer of less than FILTER_LISTING_BYTES. */
    trap(c, SYS_getdents64, 2, ~(uint32_t)(FILTER_LISTING_BYTES - 1), 0);
}

/* Adds the rules that trap the opens of 32-bit processes. The view cannot serve a 32-bit process, but must see it open
 * a database. libseccomp translates the calls' numbers. */
static void trap_32_bit_opens(struct compiler *c)
{
#ifdef ARCH_32_BIT
    struct compiler other = *c;

    other.ctx = c->error == 0 ? c->lib->init(SCMP_ACT_ALLOW) : NULL;
    if (other.ctx == NULL) {
        if (c->error == 0) {
            c->error = ENOMEM;
        }
        return;
    }
    if (c->lib->attr_set(other.ctx, SCMP_FLTATR_ACT_BADARCH, SCMP_ACT_ALLOW) != 0 ||
        c->lib->arch_add(other.ctx, ARCH_32_BIT) != 0 || c->lib->arch_remove(other.ctx, SCMP_ARCH_NATIVE) != 0) {
        other.error = EINVAL;
    }
#ifdef OPEN_32_BIT
    trap_opens(&other, SYS_open, 1);
#endif
    trap_opens(&other, SYS_openat, 2);
    disable(&other, SYS_openat2);
    disable(&other, SYS_io_uring_setup);
    c->error = other.error != 0 ? other.error : -c->lib->merge(c->ctx, other.ctx);
    if (c->error != 0) {
        c->lib->release(other.ctx);
    }
#else
    (void)c;
#endif
}

/* Recognises a call from a 32-bit process, and turns its number into this machine's. Only its opens are trapped, so it
 * is open or openat. */
bool filter_translate(uint32_t architecture, long *call)
{
#ifdef ARCH_32_BIT
    if (architecture != ARCH_32_BIT) {
        return false;
    }
#ifdef OPEN_32_BIT
    if (*call == OPEN_32_BIT) {
        *call = SYS_open;
        return true;
    }
#endif
    *call = SYS_openat;
    return true;
#else
    (void)architecture;
    (void)call;
    return false;
#endif
}

/* This comes before libseccomp's program, whose rules cannot test that a part of an argument differs from a value. */
static const struct sock_filter pass_marked_calls[] = {
    BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_openat, 3, 0),
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_unlinkat, 2, 0),
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_linkat, 1, 0),
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_renameat2, 0, 3),
    BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args) + UPPER_HALF),
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, UNTRAPPED >> 32, 0, 1),
    BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
};

/* Writes the BPF program into `out`, behind pass_marked_calls. libseccomp exports only to a descriptor, so it goes
 * through a file in memory. Returns 0 or an errno value. */
static int export_program(struct compiler *c, struct sock_fprog *out)
{
    int fd = memfd_create("dust-filter", MFD_CLOEXEC);
    bool has_begun = fd >= 0 && write(fd, pass_marked_calls, sizeof pass_marked_calls) > 0;
    int error = has_begun ? -c->lib->export_bpf(c->ctx, fd) : errno;
    off_t size = fd >= 0 && error == 0 ? lseek(fd, 0, SEEK_END) : 0;

    out->len = (unsigned short)((size_t)size / sizeof *out->filter);
    out->filter = size > 0 ? malloc((size_t)size) : NULL;
    if (error == 0 && (out->filter == NULL || pread(fd, out->filter, (size_t)size, 0) != size)) {
        error = ENOMEM;
    }
    fd_close(fd);
    return error;
}

/* Builds the filter, which allows every call that no rule traps. Returns 0 or an errno value. */
static int compile(struct compiler *c, const struct filter *f, struct sock_fprog *out)
{
    c->ctx = c->lib->init(SCMP_ACT_ALLOW);
    if (c->ctx == NULL) {
        return ENOMEM;
    }
    c->error = -c->lib->attr_set(c->ctx, SCMP_FLTATR_ACT_BADARCH, SCMP_ACT_ALLOW);
    trap_paths(c);
    trap_descriptors(c, f);
    if (f->traps_flushes) {
        trap_flushes(c);
        trap_edits(c);
    }
    trap_32_bit_opens(c);
    if (c->error == 0) {
        c->error = export_program(c, out);
    }
    c->lib->release(c->ctx);
    return c->error;
}

static int refuse(struct err *e, int error)
{
    const char *why = error == EBUSY ? "another program above this one already uses seccomp user notification, such as "
                                       "an outer `dust run`, a container runtime or WSL 2"
                      : error == EPERM || error == EACCES
                          ? "a sandbox or kernel.yama.ptrace_scope forbids seccomp filters or process_vm_readv here"
                          : "this kernel or sandbox lacks seccomp user notification as of Linux 5.19";

    return err_set(e, DUST_REFUSED, "%s (%s)", why, strerror(error));
}

enum range filter_range_of(const struct filter *f, int fd)
{
    for (int i = 0; i < f->n_blocks; i++) {
        if (fd >= f->blocks[i] && fd < f->blocks[i] + f->block_size) {
            return range_by_number(fd);
        }
    }
    return RANGE_NONE;
}

static void add_block(struct filter *f, int fd)
{
    if (filter_range_of(f, fd) == RANGE_NONE) {
        f->blocks[f->n_blocks++] = fd - fd % f->block_size;
    }
}

/* Places the blocks of descriptors below the hard limit on open files. Returns false if that is too low. Most programs
 * need only the first block. The higher ones are for those with thousands of descriptors. */
static bool choose_blocks(struct filter *f)
{
    struct rlimit limit = {0};

    getrlimit(RLIMIT_NOFILE, &limit);
    *f =
        (struct filter){.block_size = BLOCK_MAX, .limit = limit.rlim_max < LIMIT_MAX ? (int)limit.rlim_max : LIMIT_MAX};
    while (f->block_size >= BLOCK_MIN && f->block_size * USUAL_END > f->limit) {
        f->block_size /= 2;
    }
    f->first = (USUAL_END - USUAL_BLOCKS) * f->block_size;
    for (int i = 1; i <= USUAL_BLOCKS; i++) {
        add_block(f, (USUAL_END - i) * f->block_size);
    }
    if (f->limit > MIDDLE_END) {
        add_block(f, MIDDLE_END - 1);
    }

    /* Blocks are aligned, so the numbers just below the limit may lie in two of them. */
    add_block(f, f->limit - f->block_size);
    add_block(f, f->limit - 1);
    return f->block_size >= BLOCK_MIN;
}

/* Chooses the blocks of descriptors, and compiles the seccomp filter with libseccomp. It does not install it. */
int filter_make(struct filter *f, enum filter_scope scope, bool traps_flushes, struct err *e)
{
    struct compiler c = {.scope = scope};
    int error;

    if (!choose_blocks(f)) {
        return err_set(e, DUST_REFUSED, "the hard limit on open files is too low. Raise it with `ulimit -n 1024`");
    }
    f->traps_flushes = traps_flushes;
    if (access("/proc/self/fd", F_OK) != 0) {
        return err_set(e, DUST_REFUSED, "/proc is not mounted. Mount it with `mount -t proc proc /proc`");
    }
    c.lib = seccomp_library_load();
    if (c.lib == NULL) {
        return err_set(e, DUST_REFUSED,
            "libseccomp.so.2 is missing. On Debian or Ubuntu, run: sudo apt-get install libseccomp2. On Fedora: sudo "
            "dnf install libseccomp");
    }
    error = compile(&c, f, &f->program);
    return error == 0 ? DUST_OK : refuse(e, error);
}

/* Without CAP_SYS_ADMIN, the kernel insists that the program gains no privileges from then on. */
int filter_install(const struct filter *f)
{
    const unsigned long flags =
        SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_SPEC_ALLOW | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
    const struct sock_fprog *program = &f->program;
    long listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, program);

    if (listener < 0 && errno == EACCES && prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0) {
        listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, program);
    }
    return (int)listener;
}

/* Tests on a child process whether this machine allows the filter, and reading the memory of a process under it. */
int filter_try(const struct filter *f, struct err *e)
{
    int answer[2], error = ENOSYS, copy;
    struct iovec here = {&copy, sizeof copy}, there = {&error, sizeof error};
    pid_t child = pipe2(answer, O_CLOEXEC) == 0 ? fork() : -1;

    if (child < 0) {
        return err_sys(e, errno, "cannot start a process");
    }

    /* A filter cannot be removed, so a child installs it. The child then stays, so that reading its memory can be tried
     * too. */
    if (child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        error = filter_install(f) < 0 ? errno : 0;
        (void)!write(answer[1], &error, sizeof error);
        pause();
        _exit(0);
    }
    close(answer[1]);
    if (read(answer[0], &error, sizeof error) == sizeof error && error == 0 &&
        process_vm_readv(child, &here, 1, &there, 1, 0) < 0) {
        error = errno;
    }
    close(answer[0]);
    kill(child, SIGKILL);
    waitpid(child, NULL, 0);
    return error == 0 ? DUST_OK : refuse(e, error);
}
