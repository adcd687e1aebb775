/* subcommands - those that look at a member or change it, which main() calls. Each returns an exit code. */
#ifndef DUST_TOOLS_DUST_MEMBER_SUBCOMMANDS_H
#define DUST_TOOLS_DUST_MEMBER_SUBCOMMANDS_H

#include "tools/dust/cli/command.h"

int run_start(struct request *r);
int run_join(struct request *r);
int run_status(struct request *r);
int run_members(struct request *r);
int run_databases(struct request *r);
int run_drop(struct request *r);
int run_rename(struct request *r);
int run_remove(struct request *r);
int run_promote(struct request *r);
int run_demote(struct request *r);
int run_transfer(struct request *r);
int run_leave(struct request *r);
int run_refetch(struct request *r);
int run_adopt(struct request *r);
int run_files(struct request *r);
int run_log(struct request *r);
int run_key(struct request *r);
int run_sql(struct request *r);
int run_bench(struct request *r);

/* `dust transfer --lock`, once the member is open. */
int move_lock(const struct request *r, const char *path, uint64_t member);

#endif
