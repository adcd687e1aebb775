/* plan - what a process that hosts a member is to do: the flags of `dust serve` or `dust run` and their variables, merged and
 * checked. It is made once, before any thread or process starts, and does not change afterwards. */
#ifndef DUST_TOOLS_DUST_PLAN_H
#define DUST_TOOLS_DUST_PLAN_H

#include "raft/identity/matches.h"
#include "tools/dust/cli/command.h"
#include "tools/dust/http/core/module.h"

struct plan {
    const struct request *request;
    bool has_program;              /* `dust run`, whose stderr is the program's too */
    void (*log)(const char *line); /* any thread */

    /* The files to import: all below a directory, or those that match patterns, or neither. */
    const char *directory, *patterns;
    enum reach reach;

    bool archives, restores, has_feed;
    struct http_options http; /* without `listen` there is no server */
};

/* Reads the settings of the services. It starts no thread, so the process may still fork. `r` must stay valid. Returns an
 * exit code. */
int plan_make(struct plan *plan, const struct request *r);

/* Does it have a service that needs the member to run from the start? */
bool plan_has_services(const struct plan *plan);

#endif
