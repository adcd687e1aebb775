/* log_capture - a callback for SQLite's log, which error_lines.py installs in a member's Python processes.
 *
 * It is in C because dust logs on its own threads, where a callback in Python would wait for the interpreter's lock.
 * Each message is one write to the file whose descriptor is the callback's argument: the monotonic time in seconds, the
 * thread, the code and the text, with spaces between them and a NUL at the end. */
#include <stdint.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

void faults_log_message(void *descriptor, int code, const char *text);

void faults_log_message(void *descriptor, int code, const char *text)
{
    struct timespec now;
    char record[1024];
    int n;

    clock_gettime(CLOCK_MONOTONIC, &now);
    n = snprintf(record, sizeof record, "%lld.%09ld %d %d %.900s", (long long)now.tv_sec, now.tv_nsec, (int)gettid(),
        code, text);
    (void)!write((int)(intptr_t)descriptor, record, (size_t)n + 1);
}
