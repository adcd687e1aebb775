/* The connection with the host, between remote.c and remote_commit.c. */
#ifndef DUST_VFS_REMOTE_IMPL_H
#define DUST_VFS_REMOTE_IMPL_H

#include "vfs/file/remote.h"

#define SPARE_MS 2000u /* beyond what the host itself waits for */
#define AGAIN_MS 20    /* nothing tells when it is worth while to try again */

/* Be connected with the host as it is now. DUST_EXISTS: that is this process. DUST_BUSY: there is none in time. */
int remote_connected(struct dfile *f, uint64_t until_ms, struct err *e);
void remote_disconnect(struct dfile *f);

/* The host has ended, or this connection has. DUST_CLOSED. */
int remote_lost(struct dfile *f);

/* Send; DUST_OK or as remote_lost. */
int remote_say(struct dfile *f, uint8_t type, const struct pack *k, uint64_t until_ms);

/* The answer to this request. That to one for the turn, given up or not, may come before it. DUST_CLOSED: the host has
 * ended. DUST_BUSY: no answer in time. */
int remote_answer(struct dfile *f, uint32_t number, struct link_msg *m, uint64_t until_ms);

/* The file has neither the turn nor a place in the queue any more. */
void remote_no_turn(struct dfile *f);

#endif
