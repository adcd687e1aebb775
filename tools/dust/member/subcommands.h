/* subcommands - the function that main() calls for each subcommand. Each returns an exit code. */
#ifndef DUST_TOOLS_DUST_SUBCOMMANDS_H
#define DUST_TOOLS_DUST_SUBCOMMANDS_H

#include <sqlite3.h>

#include "tools/dust/cli/command.h"
#include "tools/dust/doctor/findings/finding_list.h"

int run_serve(struct request *r);
int run_exec(struct request *r);
int run_start(struct request *r);
int run_join(struct request *r);
int run_status(struct request *r);
int run_ready(struct request *r);
int run_members(struct request *r);
int run_databases(struct request *r);
int run_drop(struct request *r);
int run_rename(struct request *r);
int run_remove(struct request *r);
int run_promote(struct request *r);
int run_demote(struct request *r);
int run_transfer(struct request *r);
int run_leave(struct request *r);
int run_archive(struct request *r);
int run_changes(struct request *r);
int run_refetch(struct request *r);
int run_adopt(struct request *r);
int run_files(struct request *r);
int run_log(struct request *r);
int run_key(struct request *r);
int run_sql(struct request *r);
int run_bench(struct request *r);
int run_completion(struct request *r);

/* `dust transfer --lock`, once the member is open. */
int move_lock(const struct request *r, const char *path, uint64_t member);

/* `found` has what the caller has found already, and is freed. */
int run_doctor(struct request *r, struct findings found);

#endif
