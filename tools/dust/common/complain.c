#include "tools/dust/common/complain.h"

#include <poll.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "tools/dust/common/json_log.h"
#include "tools/dust/common/text.h"
#include "vfs/util/err.h"

static const char *const labels[] = {"", "warning: ", "error: "};
static bool complaints_have_times;
static atomic_bool keeps_log; /* this process runs a member, which must never wait for the reader of stderr */

#define PREFIX_SIZE 48
#define SLOW_READER_MS 200

/* Returns `out`, which has the time and the label. A service manager's journal adds the time itself. */
static const char *make_prefix(bool wants_time, const char *label, char out[PREFIX_SIZE])
{
    size_t n = 0;

    if (wants_time && getenv("JOURNAL_STREAM") == NULL) {
        time_t now = time(NULL);
        struct tm tm;

        gmtime_r(&now, &tm);
        n = strftime(out, PREFIX_SIZE, "%Y-%m-%dT%H:%M:%SZ ", &tm);
    }
    snprintf(out + n, PREFIX_SIZE - n, "%s", label);
    return out;
}

void complain_with_times(void)
{
    complaints_have_times = true;
    keeps_log = true;
}

const char *label_of_failure(int code)
{
    bool passes = code == DUST_AGAIN || code == DUST_BUSY || code == DUST_NOLEADER || code == DUST_STALE ||
                  code == DUST_VOID || code == DUST_UNKNOWN || code == DUST_CLOSED;

    return labels[passes ? LOG_LEVEL_WARNING : LOG_LEVEL_ERROR];
}

/* Finds the level that a caller has put into its text: at the start, from where it is removed, or after an archive's
 * target. */
static enum log_level take_level(const char **text, enum log_level otherwise)
{
    bool of_archive = strncmp(*text, "archive ", strlen("archive ")) == 0;

    for (enum log_level level = LOG_LEVEL_ERROR; level != LOG_LEVEL_INFO; level--) {
        if (strncmp(*text, labels[level], strlen(labels[level])) == 0) {
            *text += strlen(labels[level]);
            return level;
        }
        if (of_archive && strstr(*text, level == LOG_LEVEL_ERROR ? ": error: " : ": warning: ") != NULL) {
            return level;
        }
    }
    return otherwise;
}

/* Decides whether a line can be written without blocking, and counts it otherwise. The program shares stderr, so that cannot be made
 * non-blocking. */
static bool has_room_in_log(void)
{
    static atomic_uint n_dropped;
    unsigned n;

    if (poll(&(struct pollfd){.fd = STDERR_FILENO, .events = POLLOUT}, 1, n_dropped == 0 ? SLOW_READER_MS : 0) == 0) {
        n_dropped++;
        return false;
    }
    n = atomic_exchange(&n_dropped, 0);
    if (n == 0) {
        return true;
    }
    log_warning("%u lines of this log were dropped, because nobody was reading it", n);
    return has_room_in_log();
}

/* systemd's variable names the journal by device and inode. It is inherited by processes whose stderr is something else. */
static bool is_stderr_the_journal(void)
{
    const char *stream = getenv("JOURNAL_STREAM");
    char own[48];
    struct stat st;

    if (stream == NULL || fstat(STDERR_FILENO, &st) != 0) {
        return false;
    }
    snprintf(own, sizeof own, "%llu:%llu", (unsigned long long)st.st_dev, (unsigned long long)st.st_ino);
    return strcmp(stream, own) == 0;
}

/* The journal takes a line's priority from its beginning, and removes that. */
static const char *priority_of(enum log_level level)
{
    if (level == LOG_LEVEL_INFO || !is_stderr_the_journal()) {
        return "";
    }
    return level == LOG_LEVEL_ERROR ? "<3>" : "<4>";
}

/* Prints one message to stderr, as JSON or as a line after `prefix`. */
static __attribute__((format(printf, 3, 0))) void print_to_log(
    const char *prefix, enum log_level level, const char *fmt, va_list ap)
{
    char *text, *printable = NULL;
    const char *message;

    if (keeps_log && !has_room_in_log()) {
        return;
    }
    if (vasprintf(&text, fmt, ap) < 0) {
        text = NULL;
    }
    strip_extension_prefix(text);
    message = text != NULL ? text : "error: out of memory";
    level = take_level(&message, level);
    if (json_log_is_on()) {
        json_log_print(priority_of(level), level, message);
    } else {
        /* The text may come from a user or another member, and must not control the terminal. */
        printable = text != NULL ? text_printable(text, strlen(text), stderr) : NULL;
        fprintf(stderr, "%s%s%s\n", priority_of(level), prefix, printable != NULL ? printable : "out of memory");
    }
    free(printable);
    free(text);
}

int complain(int code, const char *fmt, ...)
{
    char prefix[PREFIX_SIZE];
    va_list ap;

    va_start(ap, fmt);
    fflush(stdout);
    make_prefix(complaints_have_times && code != EXIT_USAGE, "dust: ", prefix);
    print_to_log(prefix, code != EXIT_OK ? LOG_LEVEL_ERROR : LOG_LEVEL_INFO, fmt, ap);
    va_end(ap);
    return code;
}

void log_warning(const char *fmt, ...)
{
    char prefix[PREFIX_SIZE];
    va_list ap;

    va_start(ap, fmt);
    fflush(stdout);
    print_to_log(make_prefix(complaints_have_times, "dust: warning: ", prefix), LOG_LEVEL_WARNING, fmt, ap);
    va_end(ap);
}

void log_notice(const char *fmt, ...)
{
    char prefix[PREFIX_SIZE];
    va_list ap;

    va_start(ap, fmt);
    fflush(stdout);
    print_to_log(make_prefix(complaints_have_times, "dust: ", prefix), LOG_LEVEL_INFO, fmt, ap);
    va_end(ap);
}

void strip_extension_prefix(char *text)
{
    static const char prefix[] = "automatic extension loading failed: ";

    while (text != NULL && (text = strstr(text, prefix)) != NULL) {
        const char *rest = text + strlen(prefix);

        memmove(text, rest, strlen(rest) + 1);
    }
}

void log_event(const char *fmt, ...)
{
    char prefix[PREFIX_SIZE];
    va_list ap;

    keeps_log = true;
    va_start(ap, fmt);
    print_to_log(make_prefix(true, "", prefix), LOG_LEVEL_INFO, fmt, ap);
    va_end(ap);
}

void log_line(const char *line)
{
    log_event("%s", line);
}

void log_beside_program(const char *line)
{
    log_notice("%s", line);
}
