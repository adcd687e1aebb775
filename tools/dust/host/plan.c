#include "tools/dust/host/plan.h"

#include <stddef.h>
#include <stdlib.h>

#include "tools/dust/cli/command_table.h"
#include "tools/dust/cli/flags.h"
#include "tools/dust/cli/member_options.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/host/archiving.h"
#include "tools/dust/host/feeding.h"
#include "vfs/util/typed.h"

/* Reads the settings of the HTTP server, which `dust run` starts only for the flag --http. Beside a program, DUST_HTTP
 * may be meant for a `dust serve`. */
static int read_http(struct plan *plan, const struct request *r)
{
    const char *flag = flags_any_given(r, GROUP_HTTP);

    if (!plan->has_program || flags_given(r, "--http") != NULL) {
        return flags_read_group(r, GROUP_HTTP, &plan->http);
    }
    if (flag != NULL) {
        return complain(EXIT_USAGE, "%s has no effect without --http. Add --http HOST:PORT", flag);
    }
    if (r->command->id == COMMAND_RUN && !typed_is_blank(getenv("DUST_HTTP"))) {
        log_warning("DUST_HTTP has no effect on `dust run`, because it may be meant for a `dust serve`. "
                    "Add --http HOST:PORT to serve HTTP here");
    }
    return EXIT_OK;
}

/* The member keeps these options for the programs beside the server, so they are not refused. */
static void warn_of_options_for_programs(const struct request *r)
{
    member_options_warn_unless(r, "consistency", "linearizable",
        "HTTP requests, only on programs that open the files. A request is linearizable unless it has level=none");
    member_options_warn_unless(r, "speculative_reads", "0", "HTTP requests, only on programs that open the files");
}

/* Reads and checks the settings of the HTTP server, the change feed and the archive. */
int plan_make(struct plan *plan, const struct request *r)
{
    bool has_program = command_runs_program(r->command);
    int rv;

    *plan = (struct plan){.request = r, .has_program = has_program, .log = has_program ? log_beside_program : log_line};
    rv = read_http(plan, r);
    if (rv != EXIT_OK) {
        return rv;
    }
    if (plan->http.listen != NULL && !has_program) {
        warn_of_options_for_programs(r);
    }
    rv = feeding_configure(r);
    if (rv != EXIT_OK) {
        return rv;
    }
    rv = archiving_configure(r);
    plan->archives = archiving_is_on();
    plan->restores = archiving_restores();
    plan->has_feed = r->changes || r->webhook != NULL;
    return rv;
}

bool plan_has_services(const struct plan *plan)
{
    return plan->archives || plan->has_feed || plan->http.listen != NULL || plan->request->probe != NULL;
}
