/* stuck_sign - tells `dust run` that its program keeps using a connection to a database that has gone, while another
 * database has that name. Only a new connection can help, so the program needs a restart.
 *
 * The sign is a shared lock on one byte of the member's data directory. Each `dust run` chooses its own byte.
 *
 *   working ──a refusal──▶ refused ──another, STUCK_REFUSED_MS later, and the name exists──▶ the sign is raised
 *
 * Invariant: the sign goes with its connection or its process. So a program that reconnects is left alone.
 *
 * Failure case: the process may not open the directory, or lacks the variable. The connection only gets its errors.
 *
 * The connection's thread. */
#ifndef DUST_VFS_FILE_STUCK_SIGN_H
#define DUST_VFS_FILE_STUCK_SIGN_H

#include <fcntl.h>
#include <stdbool.h>
#include <stdint.h>
#include <unistd.h>

#define STUCK_SIGN_VARIABLE "LIBDUST_RUN_STUCK_BYTE"
#define STUCK_REFUSED_MS 1000U /* one statement may be refused several times */

struct database;

/* It begins as zeros. */
struct stuck_sign {
    uint64_t first_refused_ms;
    bool is_raised;
    int fd;
};

void stuck_sign_note_refusal(struct stuck_sign *sign, const struct database *db);
void stuck_sign_lower(struct stuck_sign *sign);

/* For `dust run`. `dir` is the data directory of the member's first database. */
static inline bool stuck_sign_is_raised(const char *dir, off_t byte)
{
    struct flock lock = {.l_type = F_WRLCK, .l_start = byte, .l_len = 1};
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    bool is_locked;

    if (fd < 0) {
        return false;
    }
    is_locked = fcntl(fd, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
    close(fd);
    return is_locked && lock.l_start == byte;
}

#endif
