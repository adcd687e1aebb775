/* See init_hint.h. */
#include "tools/dust/run/init_hint.h"

#include <stdbool.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "vfs/paths/patterns.h"
#include "vfs/util/text_match.h"

#define S6_REFUSAL 100

static bool has_name_of_init(const char *path)
{
    static const char *const names[] = {"init", "systemd", "openrc-init", "runit", "runit-init", "s6-linux-init"};

    return IS_AMONG(patterns_file_name(path), names);
}

/* Guesses whether the program has failed because it is an init that must be process 1, and then logs the remedy
 * once. */
void init_hint_print(const char *path, int status)
{
    static bool is_printed;
    int n_signs;

    if (is_printed || !WIFEXITED(status) || WEXITSTATUS(status) == 0) {
        return;
    }
    /* None is certain: a script can hide the name, and `docker run --init` takes the number 1. */
    n_signs = has_name_of_init(path) + (WEXITSTATUS(status) == S6_REFUSAL) + (getpid() == 1);
    if (n_signs < 2) {
        return;
    }
    is_printed = true;
    log_notice(
        "the program exited with %d. If it is an init that must be process 1, such as s6-overlay, keep it as the "
        "entrypoint, and put `dust run` into the application's service: see \"An init that must be process 1\" in "
        "docs/containers.md",
        WEXITSTATUS(status));
}
