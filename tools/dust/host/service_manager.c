#include "tools/dust/host/service_manager.h"

#include <limits.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "tools/dust/cli/short_command.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/processes.h"

#define ASK_MS 1500U
#define STATUS_SIZE 512
#define WHY_SIZE 256

static struct sockaddr_un notify_address = {.sun_family = AF_UNIX};
static socklen_t notify_address_size; /* 0: nobody is to be told */

static const char *manager; /* systemctl's flag for the one that has started this very process, or NULL */
static char unit[NAME_MAX + 1], search_path[PATH_MAX], runtime_directory[64];

static void find_manager(void)
{
    const char *user_manager = getenv("MANAGERPID"), *path = getenv("PATH");

    if (getenv("INVOCATION_ID") == NULL || !process_unit(getpid(), unit)) {
        return;
    }
    if (user_manager != NULL && strtol(user_manager, NULL, 10) == getppid()) {
        manager = "--user";
    } else if (getppid() == 1) {
        manager = "--system";
    }

    /* A unit's PATH may have only the application's own directory. */
    snprintf(search_path, sizeof search_path, "PATH=%s:/usr/bin:/bin", path != NULL ? path : "/usr/bin");
    snprintf(runtime_directory, sizeof runtime_directory, "XDG_RUNTIME_DIR=/run/user/%u", (unsigned)getuid());
}

void service_manager_begin(void)
{
    const char *path = getenv("NOTIFY_SOCKET");
    size_t n = path != NULL ? strlen(path) : 0;

    find_manager();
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

/* ---- questions ---- */

const char *service_manager_unit(void)
{
    return manager != NULL ? unit : NULL;
}

/* Runs systemctl on this process's unit. The program's variables would preload dust, so it gets others. */
static bool ask(const char *verb, const char *option, char *out, size_t size, char why[WHY_SIZE])
{
    const char *const argv[] = {"/usr/bin/env", "systemctl", manager, verb, option, "--value", "--", unit, NULL};
    const char *const environment[] = {search_path, runtime_directory, NULL};
    const struct short_command command = {
        .argv = argv, .environment = environment, .timeout_ms = ASK_MS, .output = out, .output_size = size};

    return short_command_run(&command, why, WHY_SIZE);
}

bool service_manager_show(const char *property, char *out, size_t size)
{
    char option[NAME_MAX], why[WHY_SIZE];

    snprintf(option, sizeof option, "--property=%s", property);
    return manager != NULL && ask("show", option, out, size, why);
}

bool service_manager_is_restarting(void)
{
    char jobs[2 * NAME_MAX], why[WHY_SIZE];

    if (manager == NULL) {
        return false;
    }
    if (!ask("list-jobs", "--no-legend", jobs, sizeof jobs, why)) {
        log_warning("handing the application over, because `systemctl list-jobs` cannot say whether this is a "
                    "restart: %s. It needs D-Bus",
            why);
        return false;
    }

    /* The columns are the job's number, its unit, its type and its state. */
    return strstr(jobs, " restart ") != NULL;
}
