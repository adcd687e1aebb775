/* Runs one transaction, given as SQL, again and again on many connections. workloads.py controls it.
 *
 *     bench-script DATABASE
 *
 * If BENCH_LOAD is set, it names the libdust to load. Each line of input is a command. The answer ends with a line that
 * is "ok" or starts with "error".
 *
 *     sql STATEMENTS
 *         Prints the rows, with '|' between columns. Its connection stays open, which keeps a member running.
 *     on PATH <tab> STATEMENTS
 *         The same for another database, on a connection that it opens and closes.
 *     use PATH [<tab> PATH ...]
 *         The connections of the next `open` take these databases in turn, instead of DATABASE.
 *     open THREADS THINK_US KEYS SEED TIMED <tab> SETUP <tab> STATEMENT [<tab> STATEMENT ...]
 *         Opens a connection for each thread, runs SETUP on it, and prepares the statements of the transaction. In
 *         them, ?1 is a random key from 1 to KEYS, and ?2 is the last value that the transaction has read. ?3 is a new
 *         id: the transactions count up from SEED * 2^32. One STATEMENT may be `\sleep N us`, as in pgbench: the
 *         application's own time inside the transaction. One may be `\one in N`: the other transactions skip the
 *         statement that follows it.
 *     run FROM_NS UNTIL_NS
 *         Runs the transactions until UNTIL_NS on the monotonic clock, and closes the connections. Before each one, a
 *         thread pauses for 0 to 2 * THINK_US. The time before FROM_NS is the warm-up. Prints three lines:
 *           - the commits that skipped nothing, all commits between the two times, the failures, and the sum of the
 *             commits' last values;
 *           - the message of one failure;
 *           - if TIMED is 1, the latency in ns of every commit that ended after FROM_NS.
 *
 * The threads change nothing shared but next_id: each has its own struct client, which is read after it has ended. */
#include <inttypes.h>
#include <pthread.h>
#include <sqlite3.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "vfs/util/array.h"
#include "vfs/util/timespec.h"

#define BUSY_TIMEOUT_MS 30000
#define STATEMENTS_MAX 16
#define THREADS_MAX 1024
#define ID_PARAMETER 3

struct client {
    pthread_t thread;
    sqlite3 *db;
    sqlite3_stmt *statements[STATEMENTS_MAX + 1]; /* ends with NULL */
    unsigned short random[3];
    int64_t commits, measured, failures, value_sum;
    int64_t *latencies_ns;
    size_t latency_count, latency_room;
    char failure[200];
};

static const char *database;
static char *used[THREADS_MAX]; /* the paths of `use` */
static int64_t used_count;
static struct client clients[THREADS_MAX];
static int64_t client_count, think_ns, keys, from_ns, until_ns;
static int64_t sleep_before, sleep_ns; /* the index of the statement that follows `\sleep`, or -1; and its time */
static int64_t optional, one_in;       /* the same for `\one in` */
static bool timed;
static _Atomic int64_t next_id;

static _Noreturn void die(const char *what, const char *why)
{
    printf("error %s: %s\n", what, why);
    exit(1);
}

static void load_dust(const char *library)
{
    sqlite3 *db = NULL;
    char *why = NULL;

    if (sqlite3_open(":memory:", &db) != SQLITE_OK || sqlite3_enable_load_extension(db, 1) != SQLITE_OK ||
        sqlite3_load_extension(db, library, NULL, &why) != SQLITE_OK) {
        die(library, why != NULL ? why : sqlite3_errmsg(db));
    }
    sqlite3_close(db);
}

static sqlite3 *open_connection(const char *path, const char *setup)
{
    sqlite3 *db = NULL;
    int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX;

    if (sqlite3_open_v2(path, &db, flags, NULL) != SQLITE_OK ||
        sqlite3_busy_timeout(db, BUSY_TIMEOUT_MS) != SQLITE_OK ||
        sqlite3_exec(db, setup, NULL, NULL, NULL) != SQLITE_OK) {
        die("cannot open a connection", sqlite3_errmsg(db));
    }
    return db;
}

static bool run_transaction(struct client *client)
{
    int64_t key = 1 + nrand48(client->random) % keys;
    int64_t value = 0;
    int64_t id = 0;
    bool skips = optional >= 0 && nrand48(client->random) % one_in != 0;

    for (sqlite3_stmt **next = client->statements; *next != NULL; next++) {
        int parameters = sqlite3_bind_parameter_count(*next);

        if (next - client->statements == sleep_before) {
            nanosleep(&(struct timespec){sleep_ns / NS_PER_S, sleep_ns % NS_PER_S}, NULL);
        }
        if (skips && next - client->statements == optional) {
            continue;
        }
        if (parameters == ID_PARAMETER && id == 0) {
            id = atomic_fetch_add(&next_id, 1) + 1;
        }
        for (int i = 1; i <= parameters && i <= ID_PARAMETER; i++) {
            sqlite3_bind_int64(*next, i, (int64_t[]){key, value, id}[i - 1]);
        }
        while (sqlite3_step(*next) == SQLITE_ROW) {
            value = sqlite3_column_int64(*next, 0);
        }
        if (sqlite3_reset(*next) != SQLITE_OK) {
            snprintf(client->failure, sizeof client->failure, "%s: %s", sqlite3_sql(*next), sqlite3_errmsg(client->db));
            client->failures++;
            if (!sqlite3_get_autocommit(client->db)) {
                sqlite3_exec(client->db, "ROLLBACK", NULL, NULL, NULL);
            }
            return false;
        }
    }
    client->commits += !skips;
    client->value_sum += value;
    return true;
}

static void record_latency(struct client *client, int64_t latency_ns)
{
    if (!ARRAY_MAKE_ROOM(client->latencies_ns, client->latency_count, client->latency_room, 1024)) {
        die("cannot record a latency", "out of memory");
    }
    client->latencies_ns[client->latency_count++] = latency_ns;
}

/* Pauses if the client is to think, but not past the end of the run. Returns the time afterwards. */
static int64_t think(struct client *client, int64_t time_ns)
{
    int64_t wake_ns;

    if (think_ns == 0) {
        return time_ns;
    }
    wake_ns = time_ns + (int64_t)(erand48(client->random) * 2 * (double)think_ns);
    wake_ns = wake_ns < until_ns ? wake_ns : until_ns;
    clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &(struct timespec){wake_ns / NS_PER_S, wake_ns % NS_PER_S}, NULL);
    return clock_ns(CLOCK_MONOTONIC);
}

static void *run_client(void *argument)
{
    struct client *client = argument;
    int64_t begun_ns = think(client, clock_ns(CLOCK_MONOTONIC));

    while (begun_ns < until_ns) {
        bool committed = run_transaction(client);
        int64_t ended_ns = clock_ns(CLOCK_MONOTONIC);

        if (committed && ended_ns >= from_ns) {
            client->measured += ended_ns < until_ns;
            if (timed) {
                record_latency(client, ended_ns - begun_ns);
            }
        }
        begun_ns = think(client, ended_ns);
    }
    return NULL;
}

static int64_t next_number(char **text)
{
    return strtoll(*text, text, 10);
}

static void command_use(char *paths)
{
    while (used_count > 0) {
        free(used[--used_count]);
    }
    while (paths != NULL && used_count < THREADS_MAX) {
        used[used_count] = strdup(strsep(&paths, "\t"));
        if (used[used_count++] == NULL) {
            die("use", "out of memory");
        }
    }
}

static void command_open(char *arguments)
{
    char *numbers = strsep(&arguments, "\t");
    const char *setup = strsep(&arguments, "\t");
    int64_t seed;

    client_count = next_number(&numbers);
    think_ns = next_number(&numbers) * 1000;
    keys = next_number(&numbers);
    seed = next_number(&numbers);
    timed = next_number(&numbers) != 0;
    next_id = seed << 32;
    if (client_count < 1 || client_count > THREADS_MAX || keys < 1 || arguments == NULL) {
        die("open", "expected 1 to 1024 threads, at least one key, and a statement");
    }
    for (int64_t i = 0; i < client_count; i++) {
        clients[i] = (struct client){.db = open_connection(used_count != 0 ? used[i % used_count] : database, setup),
            .random = {(unsigned short)seed, (unsigned short)(i * 40503), (unsigned short)(seed * 25033 + i)}};
    }
    command_use(NULL);
    sleep_before = optional = -1;
    for (int n = 0; arguments != NULL; n++) {
        const char *sql = strsep(&arguments, "\t");

        if (strncmp(sql, "\\sleep ", 7) == 0 && arguments != NULL) {
            sleep_before = n;
            sleep_ns = strtoll(sql + 7, NULL, 10) * 1000;
            sql = strsep(&arguments, "\t");
        }
        if (strncmp(sql, "\\one in ", 8) == 0 && arguments != NULL && (one_in = strtoll(sql + 8, NULL, 10)) > 0) {
            optional = n;
            sql = strsep(&arguments, "\t");
        }
        if (n == STATEMENTS_MAX) {
            die("open", "too many statements");
        }
        for (int64_t i = 0; i < client_count; i++) {
            if (sqlite3_prepare_v2(clients[i].db, sql, -1, &clients[i].statements[n], NULL) != SQLITE_OK) {
                die(sql, sqlite3_errmsg(clients[i].db));
            }
        }
    }
}

static void print_results(void)
{
    struct client total = {0};
    const char *failure = "";

    for (int64_t i = 0; i < client_count; i++) {
        total.commits += clients[i].commits;
        total.measured += clients[i].measured;
        total.failures += clients[i].failures;
        total.value_sum += clients[i].value_sum;
        failure = clients[i].failures != 0 ? clients[i].failure : failure;
    }
    printf("%" PRId64 " %" PRId64 " %" PRId64 " %" PRId64 "\n", total.commits, total.measured, total.failures,
        total.value_sum);
    printf("%.*s\n", (int)strcspn(failure, "\n"), failure);
    for (int64_t i = 0; i < client_count; i++) {
        for (size_t k = 0; k < clients[i].latency_count; k++) {
            printf("%" PRId64 " ", clients[i].latencies_ns[k]);
        }
    }
    putchar('\n');
}

static void command_run(char *arguments)
{
    from_ns = next_number(&arguments);
    until_ns = next_number(&arguments);
    for (int64_t i = 0; i < client_count; i++) {
        int error = pthread_create(&clients[i].thread, NULL, run_client, &clients[i]);

        if (error != 0) {
            die("cannot start a thread", strerror(error));
        }
    }
    for (int64_t i = 0; i < client_count; i++) {
        pthread_join(clients[i].thread, NULL);
    }
    print_results();
    for (int64_t i = 0; i < client_count; i++) {
        for (sqlite3_stmt **next = clients[i].statements; *next != NULL; next++) {
            sqlite3_finalize(*next);
        }
        sqlite3_close(clients[i].db);
        free(clients[i].latencies_ns);
    }
    client_count = 0;
}

static int print_row(void *unused, int count, char **values, char **names)
{
    (void)unused;
    (void)names;
    for (int i = 0; i < count; i++) {
        printf("%s%c", values[i] != NULL ? values[i] : "", i + 1 < count ? '|' : '\n');
    }
    return 0;
}

static void command_on(char *arguments)
{
    const char *path = strsep(&arguments, "\t");
    sqlite3 *db = open_connection(path, "");

    if (sqlite3_exec(db, arguments, print_row, NULL, NULL) != SQLITE_OK) {
        die(path, sqlite3_errmsg(db));
    }
    sqlite3_close(db);
}

/* Returns NULL, or the message of the error. */
static const char *run_command(char *line)
{
    static sqlite3 *db;
    const char *name = strsep(&line, " ");

    if (line == NULL) {
        return "expected a command and its arguments";
    }
    if (strcmp(name, "sql") == 0) {
        if (db == NULL) {
            db = open_connection(database, "");
        }
        return sqlite3_exec(db, line, print_row, NULL, NULL) == SQLITE_OK ? NULL : sqlite3_errmsg(db);
    }
    if (strcmp(name, "on") == 0) {
        command_on(line);
        return NULL;
    }
    if (strcmp(name, "use") == 0) {
        command_use(line);
        return NULL;
    }
    if (strcmp(name, "open") == 0 && client_count == 0) {
        command_open(line);
        return NULL;
    }
    if (strcmp(name, "run") == 0 && client_count != 0) {
        command_run(line);
        return NULL;
    }
    return "expected sql, on, use, or open and then run";
}

int main(int argc, char **argv)
{
    const char *library = getenv("BENCH_LOAD");
    char *line = NULL;
    size_t room = 0;

    if (argc != 2) {
        fprintf(stderr, "usage: bench-script DATABASE\n");
        return 2;
    }
    database = argv[1];
    if (library != NULL) {
        load_dust(library);
    }
    while (getline(&line, &room, stdin) > 0) {
        const char *error;

        line[strcspn(line, "\n")] = '\0';
        error = run_command(line);
        printf("%s%s\n", error != NULL ? "error " : "ok", error != NULL ? error : "");
        fflush(stdout);
    }
    free(line);
    return 0;
}
