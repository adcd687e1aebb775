#include "tools/dust/run/run_proof.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "tools/dust/common/member_path.h"
#include "tools/dust/common/processes.h"
#include "vfs/file/fencing.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/byte_lock.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_tests.h"

static int open_proof(const char *first, const char *lock, int flags)
{
    char path[DATA_PATH_SIZE];

    return fd_high(open(
        data_file(path, sizeof path, first, SYNC_FILE_PREFIX "%s.token", lock), flags | O_NOFOLLOW | O_CLOEXEC, 0600));
}

int run_proof_begin(const char *first, const char *lock, uint64_t token)
{
    int fd = open_proof(first, lock, O_RDWR | O_CREAT);

    if (fd >= 0 && byte_lock(fd, F_WRLCK, (off_t)token, 1)) {
        (void)fd_write_all(fd, &token, sizeof token, 0);
    }
    return fd;
}

bool run_proof_has_ended(const char *first, const char *lock, uint64_t token)
{
    char variable[REAL_PATH_SIZE + 64];
    int fd = open_proof(first, lock, O_RDONLY);
    uint64_t last = 0;
    bool is_free;

    if (fd < 0) {
        return false;
    }
    is_free = read(fd, &last, sizeof last) == sizeof last && last == token &&
              !byte_lock_conflicts(fd, F_WRLCK, (off_t)token, 1);
    close(fd);
    snprintf(variable, sizeof variable, FENCING_VARIABLE "=%llu:%s", (unsigned long long)token, first);

    /* What the program was writing over a database is settled with its own token first. */
    return is_free && !file_has_data(DATA_FILE(first, DATA_WRITES)) && !any_process_has_variable(variable);
}
