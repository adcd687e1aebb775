/* complain - how the command reports an error or an event, and its exit codes. Any thread. */
#ifndef DUST_TOOLS_COMMON_COMPLAIN_H
#define DUST_TOOLS_COMMON_COMPLAIN_H

/* Exit codes; dust(1) lists them. */
enum exit_code {
    EXIT_OK = 0,
    EXIT_FAILED = 1,        /* it was refused, or something is wrong */
    EXIT_USAGE = 2,         /* the command line makes no sense */
    EXIT_BUSY = 3,          /* no leader, no majority, or a lock held by somebody else, within the time */
    EXIT_UNKNOWN = 4,       /* a transaction's outcome is not known */
    EXIT_NO_MEMBER = 5,     /* the database is no member of a cluster, or does not exist */
    EXIT_MEMBER_FAILED = 6, /* of `serve`: the member has failed for good */
    EXIT_QUEUE_LOST = 7,    /* of `serve`: it has stopped, and queued writes may be lost */
    EXIT_INCOMPLETE = 8     /* an archive or a backup may lack commits */
};

enum log_level { LOG_LEVEL_INFO, LOG_LEVEL_WARNING, LOG_LEVEL_ERROR };

/* For `dust run`, with the path. */
#define OTHER_DATABASE                                                                                                 \
    "%s is not replicated as a database, because --db does not match it. A failover loses it, or its last commits "    \
    "if --files copies it"
#define OUTSIDE_DATA                                                                                                   \
    "%s is not replicated, because it is outside the directory of --data, or excluded. A failover loses it"

/* The remedy for a program whose SQLite dust cannot reach. */
#define NEEDS_FILTER                                                                                                   \
    "Only the system's libsqlite3 can write without dust's seccomp filter. That needs Linux 5.19 and libseccomp, no "  \
    "outer `dust run` or sandbox in its way, and no --trap none"

/* Print "dust: …" to stderr. Returns `code`. */
int complain(int code, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

/* These print in the same form, for what is no failure. log_warning puts "warning: " before the text. */
void log_notice(const char *fmt, ...) __attribute__((format(printf, 1, 2)));
void log_warning(const char *fmt, ...) __attribute__((format(printf, 1, 2)));

/* For `dust run`: makes all three begin with the time, as log_event does, except for EXIT_USAGE. Call it before any
 * thread starts. */
void complain_with_times(void);

/* "warning: " for a code of the member's that passes by itself, as during an election or a restart. Otherwise "error: ". */
const char *label_of_failure(int code);

/* Log an event to stderr, with the time unless a service manager's journal adds that. */
void log_event(const char *fmt, ...) __attribute__((format(printf, 1, 2)));
void log_line(const char *line);

/* Removes SQLite's "automatic extension loading failed: " from a message, wherever it occurs. SQLite puts it before the
 * reason why dust could not open a database, and it misleads: the extension did load. `text` may be NULL. */
void strip_extension_prefix(char *text);

/* With the prefix of `complain`, for a stderr that is shared. */
void log_beside_program(const char *line);

#endif
