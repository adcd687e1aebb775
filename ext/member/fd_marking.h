/* fd_marking - have every descriptor marked (vfs/paths/own_fds.h) that libdust or nanomsg opens, and those of dust's
 * event loops. The libraries do not tell what they open, so their calls of the C library are redirected. libdust's own are
 * treated alike, so that no open can be forgotten. */
#ifndef DUST_EXT_FD_MARKING_H
#define DUST_EXT_FD_MARKING_H

/* Call once, after close() has been redirected. libdust and nanomsg get `real_close` back. */
void fd_marking_start(int (*real_close)(int));

#endif
