/* Runs each line of its input in a SQLite whose opens are those of another build: other_build FILE ro|rw DIFFERENCES. Those are
 * letters: "c" lacks O_CLOEXEC, "n" lacks O_NOFOLLOW, "p" copies the path, and "r" reads the first page at the open. */
#include <fcntl.h>
#include <sqlite3.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static const char *differences;

static int open_differently(const char *path, int flags, int mode)
{
    char copy[4096] = "";
    int fd;

    flags &= strchr(differences, 'c') != NULL ? ~O_CLOEXEC : ~0;
    flags &= strchr(differences, 'n') != NULL ? ~O_NOFOLLOW : ~0;
    snprintf(copy, sizeof copy, "%s", path);
    fd = open(strchr(differences, 'p') != NULL ? copy : path, flags, mode);
    if (strchr(differences, 'r') != NULL) {
        (void)!pread(fd, copy, sizeof copy, 0);
    }
    return fd;
}

static int keep(void *result, int n, char **values, char **names)
{
    (void)names;
    snprintf(result, BUFSIZ, "%s", values[n - 1]);
    return 0;
}

int main(int argc, char **argv)
{
    int flags = strcmp(argv[2], "ro") == 0 ? SQLITE_OPEN_READONLY : SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE;
    sqlite3_vfs *vfs = sqlite3_vfs_find(NULL);
    char line[BUFSIZ];
    sqlite3 *db;

    differences = argv[argc - 1];
    vfs->xSetSystemCall(vfs, "open", (sqlite3_syscall_ptr)open_differently);
    sqlite3_open_v2(argv[1], &db, flags | SQLITE_OPEN_URI, NULL);
    sqlite3_busy_timeout(db, 20000);
    while (fgets(line, sizeof line, stdin) != NULL) {
        char result[BUFSIZ] = "ok";

        puts(sqlite3_exec(db, line, keep, result, NULL) == SQLITE_OK ? result : sqlite3_errmsg(db));
        fflush(stdout);
    }
    return sqlite3_close(db);
}
