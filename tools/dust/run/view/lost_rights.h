/* lost_rights - tells the operator when the filter has kept a helper such as sendmail or ping from getting its rights. Any thread. */
#ifndef DUST_TOOLS_VIEW_LOST_RIGHTS_H
#define DUST_TOOLS_VIEW_LOST_RIGHTS_H

#include "tools/dust/run/view/caller.h"

/* For each trapped open. It logs at most once. */
void lost_rights_check(const struct caller *c, const char *path);

#endif
