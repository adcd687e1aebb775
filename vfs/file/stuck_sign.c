#include "vfs/file/stuck_sign.h"

#include <stdlib.h>

#include "vfs/db/database.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

static void raise_sign(struct stuck_sign *sign, const char *dir, off_t byte)
{
    sign->fd = fd_high(open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    sign->is_raised = sign->fd >= 0;
    if (sign->is_raised) {
        fcntl(sign->fd, F_OFD_SETLK, &(struct flock){.l_type = F_RDLCK, .l_start = byte, .l_len = 1});
    }
}

void stuck_sign_note_refusal(struct stuck_sign *sign, const struct database *db)
{
    const struct database *first = db->first != NULL ? db->first : db;
    const char *byte = getenv(STUCK_SIGN_VARIABLE);

    if (byte == NULL || sign->is_raised) {
        return;
    }
    if (sign->first_refused_ms == 0) {
        sign->first_refused_ms = clock_ms();
    }
    if (clock_ms() - sign->first_refused_ms >= STUCK_REFUSED_MS && access(db->path, F_OK) == 0) {
        raise_sign(sign, first->dir, strtoll(byte, NULL, 10));
    }
}

void stuck_sign_lower(struct stuck_sign *sign)
{
    if (!sign->is_raised) {
        return;
    }
    fcntl(sign->fd, F_OFD_SETLK, &(struct flock){.l_type = F_UNLCK}); /* a forked child may have the descriptor too */
    close(sign->fd);
    sign->is_raised = false;
}
