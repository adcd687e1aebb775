/* remedy - the paths and the commands of findings, made from how each member was started. A `row` is one of FACTS_STARTS. All texts
 * are from sqlite3_mprintf, and paths are quoted for a shell. */
#ifndef DUST_TOOLS_DOCTOR_REMEDY_H
#define DUST_TOOLS_DOCTOR_REMEDY_H

#include "tools/dust/doctor/findings/exam.h"

/* The record that starts the member: that of a supervised program, or else the newest. NO_ROW: none is known. */
size_t remedy_main_start(const struct exam *x, long long member);

/* On the member's own machine: its path, its directory, and its copy of a file that has this real path here. */
char *remedy_path(const struct exam *x, long long member);
char *remedy_directory(const struct exam *x, long long member);
char *remedy_file(const struct exam *x, long long member, const char *path);

/* `dust doctor`, for the member's machine. */
char *remedy_doctor(const struct exam *x, long long member);

/* Where and as whom to start the member, as the end of a sentence. It may be empty. */
char *remedy_place(const struct exam *x, long long member);

/* The same for remedy_restart, with a warning if that command is a guess. */
char *remedy_restart_place(const struct exam *x, long long member);

/* The command of the record. */
char *remedy_start(const struct exam *x, size_t row);

/* The command that starts the member. If that is not known, it is this member's without its addresses. */
char *remedy_restart(const struct exam *x, long long member);

/* The same, so that its key file replaces the keys that it has. */
char *remedy_restart_with_key(const struct exam *x, long long member);

/* The command of the record, with these addresses as its --join. */
char *remedy_start_with_join(const struct exam *x, size_t row, const char *addresses);

/* The command of the record, with the --db, --lock and --files of another. */
char *remedy_start_like(const struct exam *x, size_t row, size_t model);

/* The command of another member's record, for a member that is running. */
char *remedy_start_beside(const struct exam *x, long long member, size_t model);

/* The command of the record, which may be NO_ROW, for a new member. */
char *remedy_add_member(const struct exam *x, size_t model);

/* Has `dust setup` made two machines? They get their votes with the third, and must not be promoted before. */
bool remedy_awaits_third_machine(const struct exam *x);

#endif
