/* view_findings - the findings of `dust doctor` (tools/common/findings.h), from a view. */
#ifndef DUST_TOOLS_HTTP_VIEW_FINDINGS_H
#define DUST_TOOLS_HTTP_VIEW_FINDINGS_H

#include "tools/http/cluster/cluster_view.h"

/* A new array, as `dust doctor --json` prints it. NULL: out of memory. The view needs the members, their health and the
 * archives. `path` is the database. */
json_object *view_findings(struct view *v, const char *first);

#endif
