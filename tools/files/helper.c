#include "tools/files/helper.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/common/first_database.h"
#include "tools/common/local_files.h"
#include "tools/common/member_path.h"
#include "tools/common/unnamed_file.h"
#include "tools/files/content.h"
#include "tools/files/operations.h"
#include "tools/files/overwrite.h"
#include "vfs/file/fencing.h"
#include "vfs/util/data_dir.h"

static struct file_rules read_rules(void)
{
    static char first[REAL_PATH_SIZE];
    const char *member = getenv(LOCAL_FILES_VARIABLE), *fence = getenv(FENCING_VARIABLE);
    struct file_rules rules = {
        .patterns = getenv("DUST_DB"), .member = member != NULL ? first_database(member, first) : NULL};

    if (fence != NULL && strchr(fence, ':') != NULL) {
        rules.token = strtoull(fence, NULL, 10);
        rules.locked_path = strchr(fence, ':') + 1;
    }
    return rules;
}

static int take_snapshot(const struct file_rules *rules, const char *path, struct helper_answer *answer)
{
    int fd = open_unnamed(DATA_DIR(path)), error = fd >= 0 ? 0 : errno;
    char link[32];

    if (error != 0) {
        return error;
    }
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    error = content_copy(rules, path, fd, &answer->version);
    answer->fd = error == 0 ? open(link, O_RDONLY | O_CLOEXEC) : -1;
    error = error == 0 && answer->fd < 0 ? errno : error;
    close(fd);
    return error;
}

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
        return overwrite_closed(&rules, path);
    case HELPER_SETTLE:
        return overwrite_settle(&rules, path);
    case HELPER_SNAPSHOT:
        return take_snapshot(&rules, path, answer);
    case HELPER_CHECKPOINT:
        return content_checkpoint(&rules, path);
    default:
        return ENOSYS;
    }
}

int helper_main(int argc, char **argv)
{
    struct helper_answer answer = {.fd = -1};
    union {
        struct cmsghdr header;
        char bytes[CMSG_SPACE(sizeof(int))];
    } room = {.header = {.cmsg_len = CMSG_LEN(sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS}};
    struct msghdr h = {.msg_iov = &(struct iovec){&answer, sizeof answer}, .msg_iovlen = 1};

    if (argc != 6) {
        return complain(EXIT_USAGE, HELPER_ARGUMENT " is only for dust's own use. Run `dust help`");
    }
    answer.error = carry_out(argv, &answer);
    if (answer.fd >= 0) {
        memcpy(CMSG_DATA(&room.header), &answer.fd, sizeof answer.fd);
        h.msg_control = room.bytes;
        h.msg_controllen = sizeof room.bytes;
    }
    return sendmsg(STDIN_FILENO, &h, MSG_NOSIGNAL) == sizeof answer ? EXIT_OK : EXIT_FAILED;
}
