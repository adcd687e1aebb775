/* conn - what dust keeps for one connection (sqlite3*): its dust files, and the state of the statement hook.
 *
 * Found by the connection's address, which the next connection may reuse. So it is forgotten with the connection: the
 * destructor of a SQL function registered on it for that tells (functions.c), after all files were closed. */
#ifndef DUST_EXT_CONN_H
#define DUST_EXT_CONN_H

#include "ext/conn/recording.h"
#include "vfs/file/file.h"

/* Why the statement hook is told of each row. That costs time, so it is off while there is no reason. */
enum rows_reason { ROWS_FOR_AUTO_MODE = 1, ROWS_FOR_RETURNING = 2, ROWS_FOR_EARLY_ROWS = 4 };

/* From where a statement is being run again, to replace its result (answers.h). */
enum second_run { SECOND_RUN_NONE, SECOND_RUN_IN_HOOK, SECOND_RUN_AFTER_STEP };

/* The trace callback that the program has set (program_trace.h). */
struct program_trace {
    unsigned events;
    int (*callback)(unsigned event, void *argument, void *p, void *x);
    void (*legacy_callback)(void *argument, const char *sql);
    void *argument;
};

struct conn;

/* The named locks that the connection has or waits for (ext/sql/lock_functions.h). */
struct conn_locks {
    struct connection_lock *first;
    struct dfile *file; /* through which they were taken; NULL: there are none */
    void (*end)(struct conn *c); /* is called when that file closes */
};

struct conn {
    struct conn *next;
    struct sqlite_lib *lib;
    sqlite3 *db;
    struct dfile *files;
    bool end_told;    /* dust will hear of its end (functions.c) */
    bool set_up;      /* dust's functions and tables are registered on it */
    bool is_admin;    /* it has dust's powers (admin.h) */
    bool hooked;      /* the trace hook has been set by us (somebody may have replaced it since) */
    void *writer;     /* the statement that is writing, between its STMT and PROFILE events */
    void *locker;     /* likewise, the query that has asked for the write lock (transactions=immediate) */
    void *unguarded;  /* likewise, the statement that may read uncommitted pages (queries.h) */
    void *release;    /* likewise, one that may be a RELEASE */
    void *interrupted; /* likewise, the query whose wait for a commit has failed (queries.h) */
    void *answering;   /* likewise, the statement that waits if it changes nothing (answers.h) */
    void *offered;     /* likewise, the query that may be compared instead of waiting (early_rows.h) */
    struct early_rows *early_rows; /* NULL until it is needed */
    int total_changes; /* of the connection, when `answering` began */
    enum second_run second_run;
    struct program_trace program_trace;
    struct conn_locks locks;
    struct recording recording;
    unsigned rows_reasons;     /* a set of enum rows_reason */
    bool has_lost;             /* its transaction was rolled back, and the program may not know (lost_transaction.h) */
    struct reads *reads;       /* of the transaction, with transactions=auto (auto_mode.c); NULL until it is needed */
    void *in_transaction;      /* the last statement, until it ends, if it began inside a transaction */
    bool retries_by_savepoint; /* with has_lost: the statement that failed was a RELEASE */
    bool has_gone_on; /* with has_lost: a statement other than COMMIT has run since */
    bool rollback_due; /* the last statement has reported a rollback: a ROLLBACK may follow */
    bool savepoint_due; /* a failed RELEASE has left its savepoint (savepoint.h) */
    bool inside;      /* one of our own nested statements is running */
    bool maybe_exclusive; /* a dust file may have been opened so: see end_modes */
    int saved_timeout; /* busy timeout taken away for one statement, in ms; -1: none */
};

/* Get the connection's, made if need be; NULL without memory. */
struct conn *conn_of(struct sqlite_lib *lib, sqlite3 *db);
struct conn *conn_find(sqlite3 *db);

/* The connection is gone. */
void conn_forget(struct conn *c);

/* Sets the statement hook, for the events that dust and the program need now. */
void conn_set_hook(struct conn *c);

/* From within the statement hook: adds or removes a reason to tell it of each row. */
void conn_trace_rows(struct conn *c, enum rows_reason reason, bool on);

/* Runs a statement of dust's own on the connection, which the statement hook then ignores. A SQLite code. */
int conn_run(struct conn *c, const char *sql);

/* Gives the tokens of `locks.file` to the connection's other files of the same member. */
void conn_share_tokens(struct conn *c);

/* In a forked child, before anything else: all files that are open are the parent's (vfs/file/forked.h). */
void conns_forked(void);

/* The host callbacks of the VFS that are about connections. */
void conn_connected(struct sqlite_lib *lib, struct dfile *f, sqlite3 *db);
struct dfile *conn_files(struct sqlite_lib *lib, sqlite3 *db);
void conn_closing(struct sqlite_lib *lib, struct dfile *f);

#endif
