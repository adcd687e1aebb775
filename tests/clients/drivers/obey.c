/* For test_failed_commit.py. */
#include <sqlite3.h>
#include <stdio.h>

int main(void)
{
    char line[200];
    sqlite3 *db;

    sqlite3_open("app.db", &db);
    sqlite3_busy_timeout(db, 30000);
    while (fgets(line, sizeof line, stdin) != NULL) {
        if (sqlite3_exec(db, line, NULL, NULL, NULL) == SQLITE_OK) {
            puts("ok");
        } else {
            printf("error: %s\n", sqlite3_errmsg(db));
        }
        (void)fflush(stdout);
    }
    return sqlite3_close(db);
}
