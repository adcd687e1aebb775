/* catch_up - brings the feed's copies up to date from the member's databases, because it is starting or its log is gone. */
#ifndef DUST_TOOLS_CHANGES_FEED_CATCH_UP_H
#define DUST_TOOLS_CHANGES_FEED_CATCH_UP_H

#include "tools/dust/changes/feed/beginning.h"

/* Unless the feed is starting, the difference becomes one event that is marked as merged. It commits. */
int catch_up(struct follower *f, struct beginning *beginning, struct err *e);

#endif
