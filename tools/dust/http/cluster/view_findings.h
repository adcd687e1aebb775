/* view_findings - the findings of `dust doctor` (tools/dust/doctor/findings/findings.h), from a view. */
#ifndef DUST_TOOLS_HTTP_VIEW_FINDINGS_H
#define DUST_TOOLS_HTTP_VIEW_FINDINGS_H

#include "tools/dust/doctor/findings/finding_list.h"
#include "tools/dust/http/cluster/cluster_view.h"
#include "tools/dust/http/core/server.h"

/* The parts that the view needs. */
#define VIEW_FOR_FINDINGS                                                                                              \
    (VIEW_MEMBERS | VIEW_ARCHIVES | VIEW_LOCKS | VIEW_HEALTH | VIEW_PROGRAMS | VIEW_FEEDS | VIEW_TROUBLED_DATABASES)

void view_examine(struct view *v, const struct server *server, struct findings *out);

/* The same as a new array, as `dust doctor --json` prints it. NULL: out of memory. */
json_object *view_findings(struct view *v, const struct server *server);

#endif
