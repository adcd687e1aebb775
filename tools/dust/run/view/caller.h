/* caller - a thread of the program that waits in a trapped call: its memory, its descriptors and its answer.
 *
 * The thread may be killed at any moment, and its id be used again. So what is read from it counts only if it is still
 * waiting afterwards, and nothing is written to it unless it is waiting just before. A caller that has changed its
 * user is inspected as that user (tools/dust/common/identity.h). Any thread. */
#ifndef DUST_TOOLS_VIEW_CALLER_H
#define DUST_TOOLS_VIEW_CALLER_H

#include <limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/types.h>

/* An answer is the call's result, or a negative errno value, or this: the kernel carries the call out. */
#define ANSWER_PASS INT64_MIN

struct caller {
    int listener;
    uint64_t id;
    pid_t thread;
    long call;
    bool is_32_bit; /* then `call` is open or openat, by this machine's numbers */
    uint64_t args[6];
};

/* Waits for a call. False: there is none, for example because a signal came. */
bool caller_receive(struct caller *c, int listener);
void caller_answer(const struct caller *c, int64_t answer);

/* Makes sure that the answer will arrive. It costs a switch to the caller and back (server.h). */
void caller_hold(const struct caller *c);

/* False: it has been killed. */
bool caller_is_waiting(const struct caller *c);

/* These return false, with errno, unless all bytes were copied. EFAULT: the address is wrong. */
bool caller_read(const struct caller *c, uint64_t address, void *out, size_t n);
bool caller_write(const struct caller *c, uint64_t address, const void *bytes, size_t n);
bool caller_read_text(const struct caller *c, uint64_t address, char out[PATH_MAX]);

/* Makes the caller's path this process's absolute one, without symbolic links in its directories. `dirfd` is as for
 * openat. Returns false with errno; EXDEV if this process has no such path, as with a mount of the caller's own. */
bool caller_resolve(const struct caller *c, int dirfd, char path[PATH_MAX]);

/* These open the file behind a descriptor of the caller's, and the directory where a path of the caller's starts, the latter with
 * O_PATH. They return -1 with errno. */
int caller_open_descriptor(const struct caller *c, int fd, int flags);
int caller_open_base(const struct caller *c, int dirfd, bool is_absolute);

/* Rewrites a path of the caller's as one below /proc, which this process can use. Returns `out`. Using it fails with EACCES
 * if the caller has changed its user. */
#define PATH_IN_PROC_SIZE (PATH_MAX + 64)
const char *caller_path_in_proc(const struct caller *c, int dirfd, const char *path, char out[PATH_IN_PROC_SIZE]);

/* The path of one of this process's descriptors. It fails as caller_resolve does. */
bool descriptor_path(int fd, char out[PATH_MAX]);

/* What /proc shows as the path of a descriptor of the caller's. The file may have been deleted. */
bool caller_path_of(const struct caller *c, int fd, char out[PATH_MAX]);

/* The file that a descriptor of the caller's leads to, and its offset. False, with errno; ENOENT if it is not open. */
bool caller_stat(const struct caller *c, int fd, struct stat *out);
bool caller_offset(const struct caller *c, int fd, uint64_t *out);

/* Has the caller locked any part of the file through this descriptor? May it write through it? */
bool caller_has_lock(const struct caller *c, int fd);
bool caller_may_write_through(const struct caller *c, int fd);

/* The flags that it was opened with, and O_CLOEXEC; or -1. */
int caller_flags(const struct caller *c, int fd);

/* Puts a copy of `own` at this number, whatever is there, or at the caller's lowest free one if that is -1. Returns an
 * answer. */
int64_t caller_give(const struct caller *c, int own, int fd, bool closes_on_exec);

/* The id of its process, or 0. */
pid_t caller_process(const struct caller *c);

/* Has its process loaded libdust.so? */
bool caller_has_extension(const struct caller *c);

/* Are its opens left to that? They are not if it marks the extension's own (tools/dust/run/preload/marked_opens.h). */
bool caller_has_dust(const struct caller *c);

/* Has it loaded libdust-retry.so, or libdust-data.so, which includes that? */
bool caller_has_retry_library(const struct caller *c);

/* For BusyBox, this is the name of the applet. */
void caller_program_name(const struct caller *c, char out[NAME_MAX]);

/* Is its process the command `dust`? */
bool caller_is_command(const struct caller *c);

mode_t caller_umask(const struct caller *c);

#endif
