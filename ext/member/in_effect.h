/* in_effect - the options with which a member runs, and a warning for each given option that cannot take effect.
 *
 * A member is started once, but opened many times and by many processes. A later open must not fail because its
 * options differ, so it gets a warning in SQLite's log. The host process also shows its own in dust_status.
 *
 * The host process writes its options of SCOPE_HOST into the file that it has locked, before it serves other processes.
 * They read it after they have attached. It is not flushed, and a failure is ignored: at worst a warning is missing.
 * Any thread. */
#ifndef DUST_EXT_MEMBER_IN_EFFECT_H
#define DUST_EXT_MEMBER_IN_EFFECT_H

#include "ext/member/registry.h"

/* Call this when this process has become the host. */
void in_effect_publish(const struct hosted *h);

/* Call this when the first open in this process has started or attached to an existing member. It also updates the
 * kept options. */
void in_effect_resumed(struct hosted *h, const struct start_options *o);

/* Call this when an open finds the member running in this process. The same options are not checked twice in a row. */
void in_effect_reopened(struct hosted *h, const struct start_options *o);

/* Call this when a new cluster has been created. */
void in_effect_started(struct hosted *h, const struct start_options *o);

/* Call this when a new member has joined a cluster. */
void in_effect_joined(struct hosted *h, const struct start_options *o);

/* Sets the options of a new connection, whose file has this name. Returns the errors of kept_read. */
int in_effect_for_connection(
    struct sqlite_lib *lib, const struct hosted *h, const char *name, struct database_options *out, struct err *e);

#endif
