#include "tools/dust/restore/pipes.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/flag_table.h"
#include "tools/dust/cli/flags.h"
#include "tools/dust/cli/stream_names.h"
#include "tools/dust/cli/temporary.h"
#include "tools/dust/cli/unfinished.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/file_uri.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/other_format.h"
#include "tools/dust/common/soundness.h"
#include "tools/dust/common/text.h"
#include "tools/dust/restore/saved_files.h"
#include "vfs/format/mark.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_tests.h"

#define BLOCK_BYTES (64 << 10)
#define MAGIC "SQLite format 3"
#define NOTHING_RESTORED ". Nothing was restored"

struct pipe_end {
    int fd; /* -1: the argument is no stream */
    char path[RESTORED_PATH_SIZE];
};

static struct pipe_end input = {.fd = -1}, output = {.fd = -1};

/* ---- copying ---- */

/* Decides whether to repeat a call that has failed. An inherited descriptor may be non-blocking. */
static bool may_repeat(int fd, short event)
{
    if (errno == EAGAIN) {
        (void)poll(&(struct pollfd){.fd = fd, .events = event}, 1, -1);
        return true;
    }
    return errno == EINTR;
}

static int write_block(int fd, const char *bytes, size_t size)
{
    for (size_t done = 0; done < size;) {
        ssize_t n = write(fd, bytes + done, size - done);

        if (n < 0 && !may_repeat(fd, POLLOUT)) {
            return errno;
        }
        if (n == 0) {
            return ENOSPC;
        }
        done += n > 0 ? (size_t)n : 0;
    }
    return 0;
}

int pipes_copy(int from, int to, bool *is_read_error)
{
    static char block[BLOCK_BYTES];
    int error = 0;

    for (ssize_t n; error == 0 && (n = read(from, block, sizeof block)) != 0;) {
        *is_read_error = n < 0;
        if (n > 0) {
            error = write_block(to, block, (size_t)n);
        } else if (!may_repeat(from, POLLIN)) {
            error = errno;
        }
    }
    return error;
}

/* ---- beginning ---- */

/* What a restore says about its point goes to stderr. A backup says nothing, because cron would mail it. */
static int divert_messages(const struct request *r)
{
    int null = r->command->id == COMMAND_BACKUP ? open("/dev/null", O_WRONLY | O_CLOEXEC) : -1;
    int rv = dup2(null >= 0 ? null : STDERR_FILENO, STDOUT_FILENO) >= 0
                 ? EXIT_OK
                 : complain(EXIT_FAILED, "cannot use stderr: %s", strerror(errno));

    fd_close(null);
    return rv;
}

static int open_output(const struct request *r, const char *argument, const char *source)
{
    int rv;

    if (r->command->id == COMMAND_BACKUP && names_directory(source)) {
        return complain(EXIT_USAGE,
            "a stream takes one database, but %s is a directory. Name one of its databases, or back it up to a "
            "directory",
            source);
    }
    if (flags_given(r, "--bind") != NULL) {
        return complain(
            EXIT_USAGE, "--bind begins a cluster, which needs a file and not a stream. Leave it out, or name a file");
    }
    rv = stream_open(argument, O_WRONLY, &output.fd);
    return rv == EXIT_OK ? divert_messages(r) : rv;
}

int pipes_begin(struct request *r)
{
    static char shown[PATH_MAX];
    bool is_restore = r->command->id == COMMAND_RESTORE;
    int dest = r->command->id == COMMAND_BACKUP ? 1 - database_argument(r) : 1, rv = EXIT_OK;
    const char *path;

    if (is_restore && stream_is_named(r->args[0])) {
        rv = stream_open(r->args[0], O_RDONLY, &input.fd);
    }
    if (rv == EXIT_OK && command_is_among(r->command, "backup restore") && stream_is_named(r->args[dest])) {
        rv = open_output(r, r->args[dest], r->args[1 - dest]);
    }
    if (rv != EXIT_OK || (input.fd < 0 && output.fd < 0)) {
        return rv;
    }
    rv = unfinished_begin_temporary(&path);
    if (rv == EXIT_OK && input.fd >= 0) {
        snprintf(input.path, sizeof input.path, "%s-input", path);
        text_show_as(input.path, "the input");
        r->args[0] = input.path;
    }
    if (rv == EXIT_OK && output.fd >= 0) {
        snprintf(output.path, sizeof output.path, "%s-output", path);
        snprintf(shown, sizeof shown, "the temporary copy in %s (TMPDIR)", temporary_directory());
        text_show_as(output.path, shown);
        r->args[dest] = output.path;
    }
    return rv;
}

bool pipes_have_input(void)
{
    return input.fd >= 0;
}

bool pipes_have_output(void)
{
    return output.fd >= 0;
}

/* ---- input ---- */

/* SQLite would take an empty file for an empty database, and the missing end of the last page for zeros. */
static int check_size(int fd)
{
    const char *format = other_format(fd);
    uint8_t header[HEADER_SIZE] = {0};
    off_t size = lseek(fd, 0, SEEK_END);

    if (size <= 0) {
        return complain(EXIT_FAILED, "the input is empty. Check the command that writes it" NOTHING_RESTORED);
    }
    if (pread(fd, header, sizeof header, 0) < 0 || memcmp(header, MAGIC, sizeof MAGIC) != 0) {
        return complain(EXIT_FAILED, "the input is %s" NOTHING_RESTORED,
            format != NULL ? format : "not a SQLite database. If it is a dump, load it with `dust sql app.db < FILE`");
    }
    if (mark_read(header, NULL) == MARK_DUST) {
        return complain(EXIT_FAILED, "the input is a member's own file, which can lack commits. Pipe `dust backup - "
                                     "app.db` instead, or name the file" NOTHING_RESTORED);
    }
    if (header_page_size(header) == 0 || size % header_page_size(header) != 0) {
        return complain(EXIT_FAILED,
            "the input is cut or damaged: it ends inside a page, after %" PRId64 " bytes" NOTHING_RESTORED,
            (int64_t)size);
    }
    return EXIT_OK;
}

static int check_content(const char *path)
{
    sqlite3_str *text = sqlite3_str_new(NULL);
    const char *finding = "out of memory";
    sqlite3_stmt *check = NULL;
    sqlite3 *db = NULL;
    int rv = EXIT_OK;
    char *uri;

    sqlite3_str_appendall(text, "file:");
    file_uri_append(text, path);
    sqlite3_str_appendall(text, "?immutable=1");
    uri = sqlite3_str_finish(text);
    if (uri != NULL) {
        int rc = sqlite3_open_v2(uri, &db, SQLITE_OPEN_READONLY | SQLITE_OPEN_URI, "unix");

        rc = rc == SQLITE_OK ? soundness_check(db, &check) : rc;
        finding = rc == SQLITE_ROW ? (const char *)sqlite3_column_text(check, 0) : sqlite3_errmsg(db);
    }
    if (finding == NULL || strcmp(finding, "ok") != 0) {
        rv = complain(EXIT_FAILED,
            "the input is cut or damaged: %s" NOTHING_RESTORED ". To take it unchecked, restore it from a file",
            finding != NULL ? finding : "out of memory");
    }
    sqlite3_finalize(check);
    sqlite3_close(db);
    sqlite3_free(uri);
    return rv;
}

/* If the input is redirected from a database in use, its last commits may be in files beside it, which a stream lacks. */
static int check_is_alone(void)
{
    static const char *const suffixes[] = {"-wal", "-journal", DATA_SUFFIX};
    char link[32], path[PATH_MAX], beside[PATH_MAX + 16];
    struct stat st;

    snprintf(link, sizeof link, "/proc/self/fd/%d", input.fd);
    if (fstat(input.fd, &st) != 0 || !S_ISREG(st.st_mode) || realpath(link, path) == NULL) {
        return EXIT_OK;
    }
    for (size_t i = 0; i < sizeof suffixes / sizeof suffixes[0]; i++) {
        snprintf(beside, sizeof beside, "%s%s", path, suffixes[i]);
        if (stat(beside, &st) == 0 && (st.st_size != 0 || S_ISDIR(st.st_mode))) {
            return complain(EXIT_FAILED,
                "the input lacks the commits that may be in %s. Name the database instead of -" NOTHING_RESTORED,
                beside);
        }
    }
    return EXIT_OK;
}

static int store_input(void)
{
    int fd = open(input.path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR), rv;
    bool is_read_error = false;
    int error = fd < 0 ? errno : pipes_copy(input.fd, fd, &is_read_error);

    if (error != 0 && is_read_error) {
        rv = complain(EXIT_FAILED, "cannot read the input: %s", strerror(error));
    } else if (error != 0) {
        rv = complain(EXIT_FAILED, "cannot store the input in %s: %s. Set TMPDIR to a directory with room for it",
            temporary_directory(), strerror(error));
    } else {
        rv = check_size(fd);
    }
    fd_close(fd);
    return rv;
}

int pipes_receive(void)
{
    int rv = check_is_alone();

    if (rv == EXIT_OK) {
        rv = store_input();
    }
    return rv == EXIT_OK ? check_content(input.path) : rv;
}

/* ---- output ---- */

/* Opens the result, so that it needs no name any more. */
static int open_result(int *fd)
{
    char companion[RESTORED_PATH_SIZE];

    if (file_is_directory(output.path)) {
        return complain(EXIT_FAILED, "a stream takes one database or file, but this restore gives a directory. Choose "
                                     "one with --database or --file, or name a destination");
    }
    if (file_exists(companion_of(output.path, companion))) {
        log_warning("this copy lacks the files of --files. Name a destination to get them too");
    }
    *fd = open(output.path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (*fd < 0) {
        return complain(EXIT_FAILED, "cannot send the result: %s",
            errno == ELOOP ? "it is a symbolic link. Name a destination" : strerror(errno));
    }
    return EXIT_OK;
}

static int send_result(int fd)
{
    bool is_read_error = false;
    int error;

    signal(SIGPIPE, SIG_IGN);
    error = pipes_copy(fd, output.fd, &is_read_error);

    /* If the stream is a file, a full disk may show only now. */
    if (error == 0 && fsync(output.fd) != 0 && errno != EINVAL && errno != EROFS) {
        error = errno;
    }
    if (error != 0) {
        return complain(EXIT_FAILED, "cannot %s: %s. The output is incomplete",
            is_read_error ? "read the temporary copy" : "write the output", strerror(error));
    }
    return EXIT_OK;
}

int pipes_end(int status)
{
    int fd = -1, rv = EXIT_OK;

    if (output.fd >= 0 && (status == EXIT_OK || status == EXIT_INCOMPLETE)) {
        rv = open_result(&fd);
    }
    unfinished_end_temporary();
    if (fd >= 0) {
        rv = send_result(fd);
        close(fd);
    }
    return rv != EXIT_OK ? rv : status;
}
