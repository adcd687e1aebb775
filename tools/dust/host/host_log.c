#include "tools/dust/host/host_log.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ext/dust.h"
#include "ext/util/leaving.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/host/own_start.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/log_pieces.h"
#include "vfs/util/report.h"

#define OWN_PREFIX "dust: "

static const struct plan *plan;
static char data_directory[REAL_PATH_SIZE + 8];
static atomic_bool is_watching; /* data_directory is set before */
static atomic_bool is_departed;
static atomic_bool was_removed;
static __thread char *diverted;

void host_log_watch(const char *first)
{
    data_dir(data_directory, sizeof data_directory, first);
    is_watching = true;
}

void host_log_set_departed(bool has_departed)
{
    is_departed = has_departed;
}

void host_log_set_removed(bool is_removed)
{
    if (is_removed) {
        was_removed = true;
    }
}

void host_log_divert(char error[HOST_LOG_ERROR_SIZE])
{
    diverted = error;
    if (error != NULL) {
        error[0] = '\0';
    }
}

static bool is_leaving(void)
{
    return is_watching && (is_departed || leaving_is_under_way(data_directory) || access(data_directory, F_OK) != 0);
}

void host_log(const char *format, ...)
{
    char *line = NULL;
    va_list args;

    va_start(args, format);
    if (vasprintf(&line, format, args) >= 0) {
        plan->log(line);
        free(line);
    }
    va_end(args);
}

void host_log_of_service(const char *line)
{
    static const char label[] = "error: ";
    const char *error = was_removed ? strstr(line, label) : NULL;

    if (is_leaving()) {
        return;
    }
    if (error != NULL) {
        host_log("%.*swarning: %s", (int)(error - line), line, error + strlen(label));
    } else {
        plan->log(line);
    }
}

/* Errors in an HTTP client's SQL go to that client, and may quote its data. SQLite retries after SQLITE_SCHEMA. */
static bool is_worth_logging(int kind)
{
    bool is_grave = kind == SQLITE_IOERR || kind == SQLITE_CORRUPT || kind == SQLITE_FULL || kind == SQLITE_CANTOPEN ||
                    kind == SQLITE_NOMEM;

    return !plan->has_program && kind != SQLITE_SCHEMA && (is_grave || plan->http.listen == NULL);
}

/* Returns the prefix for a line with this code. Some failures show no fault, and are only warnings: what has to be
 * tried again, as during an election; what was stopped on request; a commit whose outcome is left open, as when all
 * members stop; and whatever a removed member can no longer do. */
static const char *label_of(int code, bool is_own)
{
    int kind = code & 0xff;

    if (kind == SQLITE_NOTICE) {
        return "";
    }
    if (kind == SQLITE_WARNING || kind == SQLITE_BUSY || kind == SQLITE_INTERRUPT || was_removed) {
        return "warning: ";
    }
    if (kind == SQLITE_CANTOPEN && !is_own) {
        return "warning: "; /* the caller judges: the database may just have been dropped */
    }
    return code == SQLITE_IOERR_COMMIT_ATOMIC ? "warning: " : "error: ";
}

/* Is SQLite's log callback. It logs what the library and SQLite report, unless that is diverted or of no use to the
 * user. */
static void on_log(void *ctx, int code, const char *text)
{
    static __thread struct log_line line;
    int kind = code & 0xff;
    bool is_removed = code == (SQLITE_WARNING | REPORT_REMOVED_EXTENSION);
    bool is_closed = code == (SQLITE_WARNING | REPORT_CLOSED_EXTENSION);
    bool is_failure = is_closed || (kind != SQLITE_NOTICE && kind != SQLITE_WARNING), is_own;

    (void)ctx;
    host_log_set_removed(is_removed);

    /* A long message comes in pieces, and is handled once it is whole. */
    text = log_join_pieces(text, &line);
    if (text == NULL) {
        return;
    }
    is_own = strncmp(text, OWN_PREFIX, strlen(OWN_PREFIX)) == 0;

    /* The start record tells other commands what the member is waiting for. */
    if (strstr(text, OWN_PREFIX REPORT_BOOTSTRAPPING) == text || strstr(text, OWN_PREFIX REPORT_JOINING) == text) {
        own_start_waiting(text + strlen(OWN_PREFIX));
    }
    if (diverted != NULL && is_failure) {
        if (is_own && diverted[0] == '\0') {
            snprintf(diverted, HOST_LOG_ERROR_SIZE, "%s", text + strlen(OWN_PREFIX));
        }
        return;
    }

    /* Leave out the complaints that follow from leaving the cluster, and SQLite's own minor errors. */
    if (is_own ? (is_closed || is_removed || code == SQLITE_READONLY) && is_leaving()
               : !is_worth_logging(kind) || is_leaving()) {
        return;
    }
    host_log("%s%s", label_of(code, is_own), plan->has_program ? text + strlen(OWN_PREFIX) : text);
}

int host_log_begin(const struct plan *p)
{
    plan = p;
    sqlite3_shutdown(); /* SQLite has been used to resolve paths, and the log can only be set before that */
    sqlite3_config(SQLITE_CONFIG_LOG, on_log, NULL);
    return dust_register() == SQLITE_OK ? EXIT_OK : complain(EXIT_FAILED, CANNOT_REGISTER);
}
