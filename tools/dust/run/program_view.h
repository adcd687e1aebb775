/* program_view - starts one run of the program, and answers the calls that its filter traps (tools/dust/run/view/server.h). */
#ifndef DUST_TOOLS_RUN_PROGRAM_VIEW_H
#define DUST_TOOLS_RUN_PROGRAM_VIEW_H

#include "tools/dust/run/database_file/rules.h"
#include "tools/dust/run/launch_plan.h"
#include "tools/dust/run/launcher.h"
#include "tools/dust/run/view/server.h"

/* It has to stay in place until server_stop. */
struct program_view {
    const struct launcher *launcher;
    struct server *server;   /* NULL without a filter */
    pid_t first;             /* the program's first process */
    atomic_bool has_stopped; /* the view has killed the program */
};

/* The program gets the rules' token. Main thread only. */
void program_view_launch(
    struct program_view *v, const struct launch_plan *plan, struct file_rules rules, struct deadline deadline);

#endif
