#include "tools/dust/run/database_file/helper.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/run/database_file/content.h"
#include "tools/dust/run/database_file/operations.h"
#include "tools/dust/run/database_file/overwrite.h"
#include "tools/dust/run/database_file/settle.h"
#include "tools/dust/run/database_file/snapshot.h"
#include "tools/dust/run/database_file/staging.h"
#include "vfs/file/fencing.h"
#include "vfs/util/fd.h"

/* Builds the rules from the variables that `dust run` has set for the program. */
static struct file_rules read_rules(void)
{
    static char first[REAL_PATH_SIZE];
    const char *member = getenv(LOCAL_FILES_VARIABLE), *fence = getenv(FENCING_VARIABLE);
    struct file_rules rules = {.patterns = getenv("DUST_DB"),
        .member = member != NULL ? first_database(member, first) : NULL,
        .is_helper = true};
    const char *run = getenv(RUN_VARIABLE);
    struct ucred caller = {.pid = 0};

    /* The caller has created the socket on standard input, so that tells its pid. */
    (void)getsockopt(STDIN_FILENO, SOL_SOCKET, SO_PEERCRED, &caller, &(socklen_t){sizeof caller});
    rules.caller = caller.pid;
    rules.run = run != NULL ? (pid_t)strtol(run, NULL, 10) : 0;

    /* The variable has the form TOKEN:PATH. */
    if (fence != NULL && strchr(fence, ':') != NULL) {
        rules.token = strtoull(fence, NULL, 10);
        rules.locked_path = strchr(fence, ':') + 1;
    }
    return rules;
}

static struct snapshot *snapshot;

/* Begins a snapshot, and answers with a descriptor of it through which the program cannot write. That has a lock, for
 * is_still_open. */
static int take_snapshot(
    const struct file_rules *rules, const char *path, off_t small_bytes, struct helper_answer *answer)
{
    int error = snapshot_begin(rules, path, small_bytes, false, &snapshot);

    if (error != 0) {
        return error;
    }
    answer->fd = fd_reopen(snapshot_descriptor(snapshot), O_RDONLY);
    if (answer->fd < 0) {
        return errno;
    }
    return snapshot_is_finished(snapshot) ? 0 : snapshot_pin_file(answer->fd, F_RDLCK);
}

static bool is_still_open(void *unused, int fd)
{
    struct flock lock = {.l_type = F_WRLCK};

    (void)unused;
    return fcntl(fd, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
}

/* Runs the operation that the arguments name (helper.h), and returns its result. */
static int carry_out(char **argv, struct helper_answer *answer)
{
    const struct file_rules rules = read_rules();
    const char *path = argv[3], *other = argv[4];
    int64_t number = strtoll(argv[5], NULL, 10);

    switch (argv[2][0]) {
    case HELPER_UNLINK:
        return files_unlink(&rules, path);
    case HELPER_RMDIR:
        return files_rmdir(&rules, path);
    case HELPER_RENAME:
        return files_rename(&rules, path, other, (unsigned)number);
    case HELPER_LINK:
        return files_link(&rules, path, other);
    case HELPER_TRUNCATE:
        return files_truncate(&rules, path, number);
    case HELPER_OVERWRITE:
        return overwrite_open(&rules, path, (int)number, 0600, &answer->fd);
    case HELPER_CLOSED:
        return settle_closed_file(&rules, path);
    case HELPER_SETTLE:
        return settle_before(&rules, (enum pending_event)number, path);
    case HELPER_SNAPSHOT:
        return take_snapshot(&rules, path, number != 0 ? number : INT64_MAX, answer);
    case HELPER_CHECKPOINT:
        return content_checkpoint(&rules, path);
    default:
        return ENOSYS;
    }
}

/* Carries the operation out, and sends the answer, with its descriptor, to the program. Returns an exit code. */
static int answer_call(char **argv)
{
    struct helper_answer answer = {.fd = -1};
    union {
        struct cmsghdr header;
        char bytes[CMSG_SPACE(sizeof(int))];
    } room = {.header = {.cmsg_len = CMSG_LEN(sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS}};
    struct msghdr h = {.msg_iov = &(struct iovec){&answer, sizeof answer}, .msg_iovlen = 1};
    bool is_sent;

    answer.error = carry_out(argv, &answer);
    if (answer.fd >= 0) {
        memcpy(CMSG_DATA(&room.header), &answer.fd, sizeof answer.fd);
        h.msg_control = room.bytes;
        h.msg_controllen = sizeof room.bytes;
    }
    is_sent = sendmsg(STDIN_FILENO, &h, MSG_NOSIGNAL) == sizeof answer;
    if (!is_sent && argv[2][0] == HELPER_OVERWRITE && answer.fd >= 0 && lseek(answer.fd, 0, SEEK_END) == 0) {
        (void)!ftruncate(answer.fd, 1); /* the caller has died in its open, which must not empty the database */
    }
    fd_close(answer.fd);
    return is_sent ? EXIT_OK : EXIT_FAILED;
}

/* Answers an open that may start a watcher or a snapshot. The program waits for this process to exit, so the work is done by a child,
 * which can stay. A SIGTERM for the program's processes does not end that child, because the file may be complete. */
static int answer_and_watch(char **argv)
{
    int stays[2], rv;
    pid_t child = pipe2(stays, O_CLOEXEC) == 0 ? fork() : -1;

    if (child < 0) {
        return complain(EXIT_FAILED, "cannot start a process: %s", strerror(errno));
    }

    /* A byte from the child says that it stays. Otherwise it is exiting, and is waited for. */
    if (child > 0) {
        close(stays[1]);
        if (read(stays[0], &(char){0}, 1) != 1) {
            waitpid(child, NULL, 0);
        }
        return EXIT_OK;
    }
    prctl(PR_SET_NAME, HELPER_WATCHER_NAME);
    signal(SIGTERM, SIG_IGN);
    signal(SIGPIPE, SIG_IGN);
    rv = answer_call(argv);
    if (staging_is_watching() || (snapshot != NULL && !snapshot_is_finished(snapshot))) {
        (void)!write(stays[1], "", 1);
        staging_await_watchers();
    }
    snapshot_end(snapshot, is_still_open, NULL);
    return rv;
}

int helper_main(int argc, char **argv)
{
    if (argc != 6) {
        return complain(EXIT_USAGE, HELPER_ARGUMENT " is only for dust's own use. Run `dust help`");
    }
    return argv[2][0] == HELPER_OVERWRITE || argv[2][0] == HELPER_SNAPSHOT ? answer_and_watch(argv) : answer_call(argv);
}

/* See tools/dust/run/preload/command_mark.h. */
extern const char dust_command_mark;
__attribute__((visibility("default"))) const char dust_command_mark = 1;
