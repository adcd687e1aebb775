/* Linked into every program and library of the build "assert", in place of the C library's handler of failed assertions.
 *
 * Many tests kill and restart members, so an abort could pass for one of their own faults. This handler leaves a file in
 * REPORT_FOLDER before it aborts, and tools/check fails for each such file. */
#include <assert.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#ifndef REPORT_FOLDER
#define REPORT_FOLDER "."
#endif

/* NOLINTNEXTLINE(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the name is the C library's */
void __assert_fail(const char *assertion, const char *file, unsigned int line, const char *function)
{
    const char *test = getenv("PYTEST_CURRENT_TEST");
    char path[sizeof REPORT_FOLDER + 32];
    int fd;

    snprintf(path, sizeof path, "%s/assertion.%d", REPORT_FOLDER, (int)getpid());
    fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
    if (fd >= 0) {
        dprintf(fd, "SUMMARY: %s:%u: %s: Assertion `%s' failed in %s\n", file, line, function, assertion,
            test != NULL ? test : "an unknown test");
    }
    dprintf(STDERR_FILENO, "%s:%u: %s: Assertion `%s' failed.\n", file, line, function, assertion);
    abort();
}
