/* finding_list - what the doctor has found. Any thread. */
#ifndef DUST_TOOLS_DOCTOR_FINDING_LIST_H
#define DUST_TOOLS_DOCTOR_FINDING_LIST_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Each needs a row in docs/doctor.md, and one in tests/run/test_remedies.py. */
#define CHECK_LIST(X)                                                                                                  \
    X(CHECK_OFFLINE, "offline")                                                                                        \
    X(CHECK_WAITING, "waiting")                                                                                        \
    X(CHECK_OLD_COMMITS, "old_commits")                                                                                \
    X(CHECK_NO_LEADER, "no_leader")                                                                                    \
    X(CHECK_WRONG_KEY, "wrong_key")                                                                                    \
    X(CHECK_KEYS_DIFFER, "keys_differ")                                                                                \
    X(CHECK_MEMBER_DOWN, "member_down")                                                                                \
    X(CHECK_SHARED_ADDRESS, "shared_address")                                                                          \
    X(CHECK_CATCHING_UP, "catching_up")                                                                                \
    X(CHECK_DATABASE_MISSING, "database_missing")                                                                      \
    X(CHECK_DATABASE_BLOCKED, "database_blocked")                                                                      \
    X(CHECK_DATABASE_FAILED, "database_failed")                                                                        \
    X(CHECK_MEMBER_INCOMPLETE, "member_incomplete")                                                                    \
    X(CHECK_DISK, "disk")                                                                                              \
    X(CHECK_MEMBER_SLOW, "member_slow")                                                                                \
    X(CHECK_NO_READ_LEASE, "no_read_lease")                                                                            \
    X(CHECK_CERTIFICATE, "certificate")                                                                                \
    X(CHECK_CLOCK, "clock")                                                                                            \
    X(CHECK_WRITE_LOCK, "write_lock")                                                                                  \
    X(CHECK_VOTERS, "voters")                                                                                          \
    X(CHECK_FEWER_VOTERS, "fewer_voters")                                                                              \
    X(CHECK_FEWER_MACHINES, "fewer_machines")                                                                          \
    X(CHECK_FEWER_ARCHIVES, "fewer_archives")                                                                          \
    X(CHECK_NOT_AT_BOOT, "not_at_boot")                                                                                \
    X(CHECK_ARCHIVE_HISTORY_LOST, "archive_history_lost")                                                              \
    X(CHECK_UNIT_CHANGED, "unit_changed")                                                                              \
    X(CHECK_EMPTY_DIRECTORY, "empty_directory")                                                                        \
    X(CHECK_VOTERS_UNREACHABLE, "voters_unreachable")                                                                  \
    X(CHECK_CANNOT_REJOIN, "cannot_rejoin")                                                                            \
    X(CHECK_VERSIONS, "versions")                                                                                      \
    X(CHECK_PROGRAM_NOT_RUNNING, "program_not_running")                                                                \
    X(CHECK_PROGRAM_CRASHING, "program_crashing")                                                                      \
    X(CHECK_PROGRAM_PAUSED, "program_paused")                                                                          \
    X(CHECK_PROGRAM_STOPPED, "program_stopped")                                                                        \
    X(CHECK_NO_STANDBY, "no_standby")                                                                                  \
    X(CHECK_CANNOT_TAKE_OVER, "cannot_take_over")                                                                      \
    X(CHECK_FLAGS_DIFFER, "flags_differ")                                                                              \
    X(CHECK_PROGRAM_MISSING, "program_missing")                                                                        \
    X(CHECK_PROGRAM_DIFFERS, "program_differs")                                                                        \
    X(CHECK_SETTINGS_DIFFER, "settings_differ")                                                                        \
    X(CHECK_VARIABLES_DIFFER, "variables_differ")                                                                      \
    X(CHECK_ADDRESS_DIFFERS, "address_differs")                                                                        \
    X(CHECK_ADDRESS_MISSING, "address_missing")                                                                        \
    X(CHECK_NOT_REHEARSED, "not_rehearsed")                                                                            \
    X(CHECK_LOCK_ABANDONED, "lock_abandoned")                                                                          \
    X(CHECK_PROGRAM_FAILING, "program_failing")                                                                        \
    X(CHECK_PROGRAM_STARTING, "program_starting")                                                                      \
    X(CHECK_PROGRAM_RESTARTS, "program_restarts")                                                                      \
    X(CHECK_PLAIN_DATABASE, "plain_database")                                                                          \
    X(CHECK_LOCAL_DATABASES, "local_databases")                                                                        \
    X(CHECK_UNKNOWN_SQLITE, "unknown_sqlite")                                                                          \
    X(CHECK_ATTACHED_DATABASES, "attached_databases")                                                                  \
    X(CHECK_OUTSIDE_PROGRAM, "outside_program")                                                                        \
    X(CHECK_WRITE_CONFLICTS, "write_conflicts")                                                                        \
    X(CHECK_LOCAL_FILES, "local_files")                                                                                \
    X(CHECK_DROPPED_COPIES, "dropped_copies")                                                                          \
    X(CHECK_NO_VOLUME, "no_volume")                                                                                    \
    X(CHECK_FILES_BLOCKED, "files_blocked")                                                                            \
    X(CHECK_FILES_UNSTORED, "files_unstored")                                                                          \
    X(CHECK_FILES_LOST, "files_lost")                                                                                  \
    X(CHECK_FILES_SKIPPED, "files_skipped")                                                                            \
    X(CHECK_FILES_EXCLUDED, "files_excluded")                                                                          \
    X(CHECK_FILES_UNFLUSHED, "files_unflushed")                                                                        \
    X(CHECK_FILES_SET_ASIDE, "files_set_aside")                                                                        \
    X(CHECK_FILES_BUSY, "files_busy")                                                                                  \
    X(CHECK_ARCHIVE_FAILING, "archive_failing")                                                                        \
    X(CHECK_ARCHIVE_UNRESTORABLE, "archive_unrestorable")                                                              \
    X(CHECK_ARCHIVE_STARTING, "archive_starting")                                                                      \
    X(CHECK_ARCHIVE_BEHIND, "archive_behind")                                                                          \
    X(CHECK_ONE_ARCHIVER, "one_archiver")                                                                              \
    X(CHECK_FEW_WATCHERS, "few_watchers")                                                                              \
    X(CHECK_NO_ARCHIVE, "no_archive")                                                                                  \
    X(CHECK_FEED_FAILING, "feed_failing")                                                                              \
    X(CHECK_FEED_BEHIND, "feed_behind")                                                                                \
    X(CHECK_WEBHOOK_FAILING, "webhook_failing")                                                                        \
    X(CHECK_WEBHOOK_BEHIND, "webhook_behind")                                                                          \
    X(CHECK_WEBHOOK_LOSS, "webhook_loss")

#define CHECK_CONSTANT(constant, name) constant,
enum finding_check { CHECK_LIST(CHECK_CONSTANT) };

#define ONE_VOTER "The cluster has only one voter" /* a problem of CHECK_VOTERS */

enum finding_level { FINDING_ADVICE, FINDING_WARNING, FINDING_CRITICAL };

struct finding {
    enum finding_level level;
    enum finding_check check;
    int64_t member; /* 0: it is about the cluster */
    char *problem;  /* one sentence, without its full stop */
    char *advice;   /* whole sentences, which lead up to the command */
    char *command;
};

/* It begins as zeros. */
struct findings {
    struct finding *list; /* the worst first */
    size_t n;
    bool is_incomplete; /* memory has run out */
};

/* Takes over the texts, which are from sqlite3_mprintf. Findings of one level stay in the order in which they were added. */
void findings_add(struct findings *all, struct finding f);

void findings_free(struct findings *all);

const char *finding_level_name(enum finding_level level);
const char *finding_check_name(enum finding_check check);

#endif
