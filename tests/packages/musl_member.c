/* usage: musl_member -batch PATH. A C program that is linked with dust, and reads lines as the sqlite3 shell does.
 * Besides SQL and ".print", it knows ".close_each" and ".close_range", which close all descriptors from 3 on. */
#include <dust.h>
#include <sqlite3.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int print_row(void *unused, int n, char **values, char **names)
{
    (void)unused;
    (void)names;
    for (int i = 0; i < n; i++) {
        printf("%s%c", values[i] != NULL ? values[i] : "", i + 1 < n ? '|' : '\n');
    }
    return 0;
}

int main(int argc, char **argv)
{
    char line[1024];
    sqlite3 *db;

    if (argc != 3 || dust_register() != SQLITE_OK || sqlite3_open(argv[2], &db) != SQLITE_OK) {
        return 1;
    }
    sqlite3_busy_timeout(db, 30000);
    while (fgets(line, sizeof line, stdin) != NULL) {
        if (strncmp(line, ".print ", 7) == 0) {
            fputs(line + 7, stdout);
        } else if (strcmp(line, ".close_each\n") == 0) {
            for (int fd = 3; fd < 1024; fd++) {
                close(fd);
            }
        } else if (strcmp(line, ".close_range\n") == 0) {
            printf("%ld\n", syscall(SYS_close_range, 3, ~0U, 0));
        } else if (sqlite3_exec(db, line, print_row, NULL, NULL) != SQLITE_OK) {
            fprintf(stderr, "%s\n", sqlite3_errmsg(db));
        }
        fflush(stdout);
    }
    return sqlite3_close(db);
}
