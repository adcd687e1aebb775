#include "tools/dust/run/program_view.h"

#include <signal.h>

#include "tools/dust/cli/ready.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/run/files/sync.h"
#include "tools/dust/run/hosting.h"
#include "tools/dust/run/signals.h"
#include "tools/dust/run/view/view.h"
#include "vfs/paths/placeholder.h"

static void stop_program(void *ctx)
{
    struct program_view *v = ctx;

    v->has_stopped = true;
    launcher_signal(v->launcher, SIGKILL);
}

static bool open_member(const char *path, bool may_create)
{
    struct err e;

    if (!hosting_open(path, may_create)) {
        return false;
    }
    if (placeholder_use(path, &e) != DUST_OK) {
        log_notice("%s", e.text);
        return false;
    }
    return true;
}

static pid_t host_of(const char *path)
{
    char first[REAL_PATH_SIZE];

    return member_responsible_for(path, first) ? (pid_t)ready_host_pid(first) : 0;
}

/* Has the launcher start the program, and starts the threads that answer its trapped calls if it has a filter. */
void program_view_launch(
    struct program_view *v, const struct launch_plan *plan, struct file_rules rules, struct deadline deadline)
{
    const struct view_settings settings = {.filter = plan->program.filter,
        .rules = rules,
        .open_member = open_member,
        .awaits_data = hosting_awaits_data,
        .host_of = host_of,
        .has_stored_all = sync_has_stored_all,
        .stop_program = stop_program,
        .ctx = v};
    int listener = launcher_run_program(v->launcher, rules.token, deadline, &v->first);

    view_set_split_commits(plan->splits_commits);
    v->server = listener >= 0 ? server_start(listener, settings) : NULL;

    /* With nobody to answer its trapped calls, the program cannot run. */
    if (listener >= 0 && v->server == NULL) {
        complain(EXIT_FAILED, "cannot start a thread: out of memory or processes. Check `ulimit -v` and `ulimit -u`");
        launcher_signal(v->launcher, SIGKILL);
    }
    signals_launched(v->first);
}
