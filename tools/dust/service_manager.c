#include "tools/dust/service_manager.h"

#include <limits.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/common/processes.h"
#include "tools/dust/short_command.h"

#define ASK_MS 1500U
#define STATUS_SIZE 512

static struct sockaddr_un notify_address = {.sun_family = AF_UNIX};
static socklen_t notify_address_size; /* 0: nobody is to be told */

void service_manager_begin(void)
{
    const char *path = getenv("NOTIFY_SOCKET");
    size_t n = path != NULL ? strlen(path) : 0;

    if (n != 0 && n < sizeof notify_address.sun_path && (path[0] == '/' || path[0] == '@')) {
        memcpy(notify_address.sun_path, path, n);
        notify_address.sun_path[0] = path[0] == '@' ? '\0' : '/'; /* an abstract name begins with a NUL */
        notify_address_size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + n);
    }
    if (getenv(OWN_NOTIFY_VARIABLE) != NULL) {
        unsetenv("NOTIFY_SOCKET");
        unsetenv(OWN_NOTIFY_VARIABLE);
    }
}

bool service_manager_listens(void)
{
    return notify_address_size != 0;
}

/* Returns whether the message was sent. */
static bool send_state(const char *state, int flags)
{
    int fd = service_manager_listens() ? socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0) : -1;
    ssize_t n;

    if (fd < 0) {
        return false;
    }
    n = sendto(fd, state, strlen(state), MSG_NOSIGNAL | flags, (struct sockaddr *)&notify_address, notify_address_size);
    close(fd);
    return n >= 0;
}

void service_manager_notify(const char *state)
{
    (void)send_state(state, 0);
}

void service_manager_set_status(const char *text)
{
    static char sent[STATUS_SIZE];
    char state[STATUS_SIZE];

    /* The caller also renews a lock, so it must not wait for a busy systemd. Its next call tries again. */
    snprintf(state, sizeof state, "STATUS=%.*s\n", (int)strcspn(text, "\n"), text);
    if (strcmp(state, sent) != 0 && send_state(state, MSG_DONTWAIT)) {
        memcpy(sent, state, sizeof sent);
    }
}

/* Returns systemctl's flag for the manager that has started this very process, or NULL if none has. */
static const char *manager_flag(void)
{
    const char *user_manager = getenv("MANAGERPID");

    if (getenv("INVOCATION_ID") == NULL) {
        return NULL;
    }
    if (user_manager != NULL && strtol(user_manager, NULL, 10) == getppid()) {
        return "--user";
    }
    return getppid() == 1 ? "--system" : NULL;
}

bool service_manager_is_restarting(void)
{
    char unit[NAME_MAX + 1], path[PATH_MAX], runtime[PATH_MAX], jobs[2 * NAME_MAX], why[2 * NAME_MAX];
    const char *const argv[] = {
        "/usr/bin/env", "systemctl", manager_flag(), "--no-legend", "list-jobs", "--", unit, NULL};
    const char *const environment[] = {path, runtime, NULL}; /* the program's would preload dust */
    const struct short_command ask = {
        .argv = argv, .environment = environment, .timeout_ms = ASK_MS, .output = jobs, .output_size = sizeof jobs};

    if (manager_flag() == NULL || !process_unit(getpid(), unit)) {
        return false;
    }

    /* A unit's PATH may have only the application's own directory. */
    snprintf(path, sizeof path, "PATH=%s:/usr/bin:/bin", getenv("PATH") != NULL ? getenv("PATH") : "/usr/bin");
    snprintf(runtime, sizeof runtime, "XDG_RUNTIME_DIR=/run/user/%u", (unsigned)getuid());
    if (!short_command_run(&ask, why, sizeof why)) {
        log_warning("handing the application over, because `systemctl list-jobs` cannot say whether this is a "
                    "restart: %s. It needs D-Bus",
            why);
        return false;
    }

    /* The columns are the job's number, its unit, its type and its state. */
    return strstr(jobs, " restart ") != NULL;
}
