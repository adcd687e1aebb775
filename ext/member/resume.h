/* resume - a member that exists on disk is brought up in this process, or this process is attached to the one that hosts
 * it (ARCHITECTURE.md, "Several processes"). */
#ifndef DUST_EXT_RESUME_H
#define DUST_EXT_RESUME_H

#include "ext/member/registry.h"

/* See registry_resume. The entry is listed. */
int resume_member(struct sqlite_lib *lib, const char *path, const struct start_options *o, struct hosted **out,
    struct err *e);

/* ---- of registry.c ---- */

/* A new entry, not listed. It is made before the member is started, so that nothing may fail after that, and that a child
 * which is forked meanwhile knows what is its parent's. One at a time: it is added, or dropped, before the database is freed. */
struct hosted *registry_entry(struct sqlite_lib *lib, struct database *db, const struct start_options *o, struct err *e);
void registry_add(struct hosted *h, const char *address);
void registry_drop(struct hosted *h); /* NULL is fine */

/* Serve those that attach: h->db is hosted here. */
int registry_serve(struct hosted *h, struct err *e);

#endif
