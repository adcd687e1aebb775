/* monitor_client - the memory that a program shares with its monitor. tools/run/monitor.h has the states. */
#ifndef DUST_TOOLS_PRELOAD_MONITOR_CLIENT_H
#define DUST_TOOLS_PRELOAD_MONITOR_CLIENT_H

#include <stdatomic.h>
#include <stdint.h>
#include <sys/types.h>

#define MONITOR_VARIABLE "LIBDUST_RUN_MONITOR" /* the id of the segment */
#define MONITOR_MAGIC UINT64_C(0x317065656b747364)
#define MONITOR_STOP_MS 9500 /* more than the last upload, and less than a container's usual 10 s */
#define MONITOR_NAMED_MAX 16
#define MONITOR_NAME_SIZE 512

enum monitor_state { MONITOR_RUNNING, MONITOR_STOPPING, MONITOR_STOPPED };

struct monitor_shared {
    uint64_t magic;
    pid_t program;
    _Atomic pid_t monitor;
    _Atomic uint32_t state;                    /* enum monitor_state; the monitor waits on it as a futex */
    _Atomic uint64_t named[MONITOR_NAMED_MAX]; /* hashes of the paths that watch.c has named on stderr */
    struct {
        char path[MONITOR_NAME_SIZE];
        atomic_bool is_waiting;
    } to_name[MONITOR_NAMED_MAX]; /* the monitor names these, for processes that have no stderr, as PHP-FPM's workers */
    atomic_bool is_upload_due;    /* there is an archive, and its host process has not ended well yet */
};

/* In a process of the program: the segment, or NULL. */
struct monitor_shared *monitor_client_shared(void);

#endif
