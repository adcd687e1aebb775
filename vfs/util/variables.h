/* variables - the names of all DUST_ variables, by what dust does with them. */
#ifndef DUST_VFS_UTIL_VARIABLES_H
#define DUST_VFS_UTIL_VARIABLES_H

/* DUST_DB, the member's options, and what else the library reads. The children of a program under `dust run` keep them.
 * A child needs DUST_KEYFILE or DUST_KEY if its open is what creates the member. */
#define LIBRARY_VARIABLES                                                                                              \
    "DUST_DB", "DUST_BIND", "DUST_ADVERTISE", "DUST_JOIN", "DUST_BOOTSTRAP_EXPECT", "DUST_ROLE", "DUST_KEYFILE",       \
        "DUST_MEMBER", "DUST_REFETCH", "DUST_CONSISTENCY", "DUST_STATEMENTS", "DUST_TRANSACTIONS",                     \
        "DUST_SPECULATIVE_READS", "DUST_SPLIT_COMMITS", "DUST_TIMEOUT", "DUST_JOIN_TIMEOUT", "DUST_ELECTION",          \
        "DUST_REPLACE_AFTER", "DUST_IDLE_TIMEOUT", "DUST_LOCK_TIMEOUT", "DUST_CHECKPOINT_AGE", "DUST_SCRUB_RATE",      \
        "DUST_SCRUB_INTERVAL", "DUST_LOCK_TOKEN", "DUST_LOG_FORMAT", "DUST_CONFIG_DIR", "DUST_KEY"

/* Those of the archiver and the HTTP server that have the path of a file with a secret, and not the secret itself. */
#define SECRET_FILE_VARIABLES "DUST_ARCHIVE_KEY", "DUST_AUTH", "DUST_HTTP_KEY"

/* The rest: those of the command, of the build and of the tests. */
#define OTHER_VARIABLES                                                                                                \
    "DUST_ARCHIVE", "DUST_ARCHIVE_INTERVAL", "DUST_ARCHIVE_KEEP", "DUST_ARCHIVE_SNAPSHOT_EVERY",                       \
        "DUST_RESTORE_IF_EMPTY", "DUST_HTTP", "DUST_HTTP_ADVERTISE", "DUST_HTTP_ALLOW_ORIGIN", "DUST_HTTP_CERT",       \
        "DUST_HTTP_FOREIGN_KEYS", "DUST_HTTP_IDLE_TIMEOUT", "DUST_HTTP_MAX_BODY", "DUST_HTTP_MAX_CONNECTIONS",         \
        "DUST_HTTP_MAX_DEPTH", "DUST_HTTP_MAX_HEADER", "DUST_HTTP_MAX_LOAD", "DUST_HTTP_STATEMENT_TIMEOUT",            \
        "DUST_AUTOEXT", "DUST_BUILD", "DUST_CHECK_JOBS", "DUST_DIST", "DUST_FAULTS", "DUST_KEEP", "DUST_LIB",          \
        "DUST_OTHER_LIB", "DUST_PRELOAD", "DUST_SCALE", "DUST_SEED", "DUST_SLOW", "DUST_TESTING", "DUST_TMP",          \
        "DUST_VERSION", "DUST_CHANGES", "DUST_CHANGES_KEEP", "DUST_WEBHOOK", "DUST_TRAP", "DUST_FILES",                \
        "DUST_FILES_EXCLUDE", "DUST_FILES_MAX", "DUST_DATA", "DUST_SYSTEMD_ROOT", "DUST_PROBE", "DUST_ALERT"

#endif
