/* start_record - how a `dust serve` or a `dust run` was started on a member. The doctor compares the records of all members, and
 * makes its commands from them. Other commands learn from them which directories are replicated (tools/dust/run/files/overlap.h).
 *
 * A record is one byte with the number of its fields, and then each field as text with a NUL. A later release may add fields.
 * Each has a file in the data directory, which its process keeps locked (start_file.h). Any thread.
 *
 * The records also carry status: a process publishes named values in the field `status` (start_values.h). What is no service
 * does so in an auxiliary record, of a kind of its own. In a member's list those come last, after a zero byte. Version 0.8.0
 * stops reading there, so its doctor does not take them for services. */
#ifndef DUST_RAFT_IDENTITY_START_RECORD_H
#define DUST_RAFT_IDENTITY_START_RECORD_H

#include <stdbool.h>
#include <stddef.h>

#define START_RECORD_BYTES 16384U
#define START_RECORDS_BYTES 32768U /* of one member */

/* In the order of the format. They are columns of dust_starts, which docs/monitoring-tables.md explains. Those from
 * `selection` to `program` are the parts of the command line: words for a shell, with a space before each. */
#define START_FIELD_LIST(X)                                                                                            \
    X(START_KIND, kind)                                                                                                \
    X(START_NAME, name)                                                                                                \
    X(START_STATE, state)                                                                                              \
    X(START_REHEARSAL, rehearsal)                                                                                      \
    X(START_WAITING, waiting)                                                                                          \
    X(START_TIME, time)                                                                                                \
    X(START_GIVEN_KEY, given_key)                                                                                      \
    X(START_USER, user)                                                                                                \
    X(START_DIRECTORY, directory) /* empty if the command works in any */                                              \
    X(START_PATH, path)                                                                                                \
    X(START_HOME, home)                                                                                                \
    X(START_DB, db) /* sorted and relative to `home`, with a line break after each */                                  \
    X(START_FILES, files)                                                                                              \
    X(START_EXCLUSIONS, exclusions)                                                                                    \
    X(START_SELECTION, selection)             /* --db, --lock and --files */                                           \
    X(START_EXCLUSION_FLAGS, exclusion_flags) /* --files-exclude */                                                    \
    X(START_ADDRESS_FLAGS, address_flags)     /* these two differ between machines */                                  \
    X(START_HTTP_FLAGS, http_flags)                                                                                    \
    X(START_JOIN_FLAGS, join_flags)                                                                                    \
    X(START_KEY_FLAG, key_flag)                                                                                        \
    X(START_OTHER_FLAGS, other_flags)                                                                                  \
    X(START_PRIVATE_FLAGS, private_flags) /* these two may hold a secret */                                            \
    X(START_PROGRAM, program)                                                                                          \
    X(START_CONFIG, config)                                                                                            \
    X(START_UNIT, unit)                                                                                                \
    X(START_TOKEN, token) /* the rest is about the program's last run */                                               \
    X(START_STARTUP_MS, startup_ms)                                                                                    \
    X(START_PORTS, ports)                                                                                              \
    X(START_FAILURES, failures)                                                                                        \
    X(START_PROBLEM, problem)                                                                                          \
    X(START_BOOT, boot) /* of the unit, and not of a run */                                                            \
    X(START_STATUS, status)

#define START_FIELD_CONSTANT(constant, column) constant,
enum start_field { START_FIELD_LIST(START_FIELD_CONSTANT) START_FIELDS };
#define OLD_START_FIELDS (START_PROGRAM + 1) /* in version 0.5.0. The others then count as empty */

/* The kinds of services. Any other kind is auxiliary. */
#define START_SERVE "serve"
#define START_RUN "run"         /* without --lock, --health and --restart */
#define START_SERVICE "service" /* with one of the last two */
#define START_LOCK "lock"
#define START_JOB "job" /* it has a lock, but no file */

/* Auxiliary kinds. */
#define START_FEED "feed"
#define START_WEBHOOK "webhook"
#define START_SYNC "files"
#define START_ALERT "alert"
#define START_MEMBER "member" /* it has no file: the member publishes what services have told it */

/* The states, besides those of dust_programs. */
#define START_STOPPED "stopped"
#define START_ALIVE "alive"
#define START_READY "ready" /* it waits for its lock, and nothing keeps it from taking it */

#define REHEARSAL_PASSED "passed"
#define REHEARSAL_FAILED "failed"
#define REHEARSAL_EXCUSED "excused" /* it failed on all machines, and has run on another since */

struct start_record {
    const char *field[START_FIELDS]; /* NULL is written as empty, and is never read */
};

struct start_records {
    size_t size;
    char bytes[START_RECORDS_BYTES];
};

bool start_kind_is_service(const char *kind);
const char *start_field_name(enum start_field field);
bool start_record_has(const struct start_record *record, enum start_field field, const char *text);

/* Appends the record. False: it does not fit. */
bool start_records_add(struct start_records *all, const struct start_record *record);

/* Reads the record at *offset, and moves on. The bytes may be of any origin, and *out points into them. False: there is none. */
bool start_records_next(const struct start_records *all, size_t *offset, struct start_record *out);

/* Appends the zero byte that precedes the auxiliary records. False: it does not fit. */
bool start_records_end_services(struct start_records *all);

#endif
