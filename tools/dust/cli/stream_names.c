#include "tools/dust/cli/stream_names.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/cli/command_table.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/directory.h"
#include "tools/dust/common/complain.h"
#include "vfs/util/file_tests.h"
#include "vfs/util/quantity.h"
#include "vfs/util/sql_scan.h"
#include "vfs/util/text_match.h"

#define NAME_A_FILE "Name a file, or write ./- for one with that name"

static bool is_dash(const char *text)
{
    return strcmp(text, "-") == 0;
}

/* The descriptor that the argument names, or -1. Opening such a name would lose the position, and fails for a socket. */
static int descriptor_named(const char *argument, int access_mode)
{
    static const char *const standard[] = {"/dev/stdin", "/dev/stdout", "/dev/stderr"};
    uint64_t number;

    if (is_dash(argument)) {
        return access_mode == O_RDONLY ? STDIN_FILENO : STDOUT_FILENO;
    }
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        if (strcmp(argument, standard[fd]) == 0) {
            return fd;
        }
    }
    if ((has_prefix(argument, "/dev/fd/") || has_prefix(argument, "/proc/self/fd/")) &&
        quantity_number(strrchr(argument, '/') + 1, &number) && number <= INT_MAX) {
        return (int)number;
    }
    return -1;
}

bool stream_is_named(const char *argument)
{
    struct stat st;

    return descriptor_named(argument, O_RDONLY) >= 0 ||
           (lstat(argument, &st) == 0 && (S_ISFIFO(st.st_mode) || S_ISCHR(st.st_mode)));
}

/* Another user's FIFO is refused as a destination, because he could have made it to get the data. */
static int open_node(const char *path, int access_mode, int *fd)
{
    struct stat st;

    if (access_mode == O_WRONLY && directory_check_links(path) != EXIT_OK) {
        return EXIT_FAILED;
    }
    *fd = open(path, access_mode | O_NOFOLLOW | O_NOCTTY | O_CLOEXEC);
    if (*fd < 0 || fstat(*fd, &st) != 0) {
        return complain(EXIT_FAILED, "cannot open %s: %s", path, strerror(errno));
    }
    if (access_mode == O_WRONLY && !S_ISCHR(st.st_mode) &&
        (!S_ISFIFO(st.st_mode) || (st.st_uid != geteuid() && st.st_uid != 0))) {
        return complain(
            EXIT_FAILED, "%s belongs to another user. If he is to get the data, write - and redirect the output", path);
    }
    return EXIT_OK;
}

int stream_open(const char *argument, int access_mode, int *fd)
{
    const char *name = !is_dash(argument) ? argument : access_mode == O_RDONLY ? "standard input" : "standard output";
    int given = descriptor_named(argument, access_mode), rv = EXIT_OK;

    if (given < 0) {
        rv = open_node(argument, access_mode, fd);
    } else if ((*fd = fcntl(given, F_DUPFD_CLOEXEC, STDERR_FILENO + 1)) < 0) {
        rv = complain(EXIT_FAILED, "cannot use %s: %s", name, strerror(errno));
    }
    if (rv == EXIT_OK && isatty(*fd)) {
        rv = complain(EXIT_USAGE, "%s is a terminal. Use a pipe, or redirect it %s a file", name,
            access_mode == O_RDONLY ? "from" : "to");
    }
    return rv;
}

int stream_check_value(const struct flag *flag, const char *name, const char *value)
{
    const char *kind = flag->argument != NULL ? flag->argument : "";
    bool is_path = sql_word_is(kind, strlen(kind), "FILE DIR PATH") || strcmp(flag->name, "--db") == 0 ||
                   strcmp(flag->name, "--config") == 0;

    if (is_path && is_dash(value) && strcmp(flag->name, "--invitation") != 0) {
        return complain(EXIT_USAGE, "%s cannot be -, a standard stream. " NAME_A_FILE, name);
    }
    return EXIT_OK;
}

/* A lone argument of `dust sql` is the SQL, if the file of flags names the database. A script's name is taken for SQL too,
 * and gets its own error there. */
static bool is_database_alone(const char *argument)
{
    if (stream_is_named(argument) || ends_with(argument, ".sql")) {
        return false;
    }
    return stands_for_member(argument) || looks_like_path(argument);
}

void stream_imply_input(struct request *r)
{
    if (r->command->id != COMMAND_SQL || isatty(STDIN_FILENO) || r->n > 1 ||
        (r->n == 1 && !is_database_alone(r->args[0]))) {
        return;
    }
    r->args[1] = r->args[0];
    r->args[0] = (char *)"-";
    r->n++;
}

/* Is the argument no path at all, but a part of a program's command line, SQL to search for, or a database's name? */
static bool is_text(const struct request *r, int i)
{
    return r->command->id == COMMAND_RUN || (i >= 1 && command_is_among(r->command, "exec undo drop"));
}

static bool may_be_stream(const struct request *r, int i)
{
    if (command_is_among(r->command, "backup sql")) {
        return i != database_argument(r);
    }
    return r->command->id == COMMAND_RESTORE ||
           (r->command->id == COMMAND_KEY && descriptor_named(r->args[i], O_WRONLY) == STDOUT_FILENO);
}

int stream_check_arguments(const struct request *r)
{
    for (int i = 0; i < r->n; i++) {
        const char *argument = r->args[i];

        if (is_text(r, i) || !stream_is_named(argument) || may_be_stream(r, i)) {
            continue;
        }
        if (is_dash(argument)) {
            return complain(
                EXIT_USAGE, "`dust %s` cannot use -, a standard stream, in this place. " NAME_A_FILE, r->command->name);
        }

        /* A FIFO or a device that has taken a member's path is left to `dust refetch` and the doctor. */
        if (!stands_for_member(argument)) {
            return complain(EXIT_USAGE, "`dust %s` cannot use %s, a stream or a device, in this place. Name a file",
                r->command->name, argument);
        }
    }
    return EXIT_OK;
}
