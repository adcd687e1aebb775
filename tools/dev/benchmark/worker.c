/* Sends requests to a server on many connections, through http.h. over_http.py controls it.
 *
 *     bench-http HOST:PORT
 *
 * Each line of input is a command. The answer ends with a line that is "ok" or starts with "error".
 *
 *     insert THREADS WARM_UP_NS MEASURED_NS FIRST
 *     read THREADS WARM_UP_NS MEASURED_NS KEYS
 *         Opens a connection for each thread. Then they insert unique numbers from FIRST on, or read random keys from 1
 *         to KEYS. Prints the same three lines as `run` in script.c, with 0 as the sum of the values.
 *
 * The threads share nothing that changes: each has its own struct client, which is read after the thread has ended. */
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "tools/dev/benchmark/http.h"
#include "vfs/util/timespec.h"

#define THREADS_MAX 1024

struct client {
    pthread_t thread;
    struct conn conn;
    int64_t done, measured, failures;
    FILE *latencies; /* in ns; closing it leaves them in `text` */
    char *text;
    size_t text_bytes;
    char failure[WHY_MAX];
};

static struct client clients[THREADS_MAX];
static int64_t client_count, from_ns, until_ns, first_or_keys;
static bool inserting;

static _Noreturn void die(const char *why)
{
    printf("error %s\n", why);
    exit(1);
}

static void *run_client(void *argument)
{
    struct client *client = argument;
    int64_t number = client - clients, begun_ns = clock_ns(CLOCK_MONOTONIC);
    unsigned short random[3] = {(unsigned short)from_ns, (unsigned short)(number * 40503), (unsigned short)number};

    for (; begun_ns < until_ns; number += client_count) {
        bool done = inserting ? conn_insert(&client->conn, (uint64_t)(first_or_keys + number))
                              : conn_read(&client->conn, (uint64_t)(1 + nrand48(random) % first_or_keys));
        int64_t ended_ns = clock_ns(CLOCK_MONOTONIC);

        client->done += done;
        if (!done) {
            client->failures++;
            snprintf(client->failure, sizeof client->failure, "%s", client->conn.why);
        } else if (ended_ns >= from_ns) {
            client->measured += ended_ns < until_ns;
            fprintf(client->latencies, "%" PRId64 " ", ended_ns - begun_ns);
        }
        begun_ns = ended_ns;
    }
    return NULL;
}

static void finish_clients(void)
{
    struct client total = {0};
    const char *failure = "";

    for (struct client *client = clients; client < clients + client_count; client++) {
        pthread_join(client->thread, NULL);
        if (ferror(client->latencies) || fclose(client->latencies) != 0) {
            die("out of memory");
        }
        total.done += client->done;
        total.measured += client->measured;
        total.failures += client->failures;
        failure = client->failures != 0 ? client->failure : failure;
    }
    printf("%" PRId64 " %" PRId64 " %" PRId64 " 0\n", total.done, total.measured, total.failures);
    printf("%.*s\n", (int)strcspn(failure, "\n"), failure);
    for (struct client *client = clients; client < clients + client_count; client++) {
        fwrite(client->text, 1, client->text_bytes, stdout);
        free(client->text);
        close(client->conn.fd);
    }
    putchar('\n');
}

static void run(const char *target, char *numbers)
{
    int64_t warm_up_ns, measured_ns;

    client_count = strtoll(numbers, &numbers, 10);
    warm_up_ns = strtoll(numbers, &numbers, 10);
    measured_ns = strtoll(numbers, &numbers, 10);
    first_or_keys = strtoll(numbers, &numbers, 10);
    if (client_count < 1 || client_count > THREADS_MAX || first_or_keys < 1) {
        die("expected 1 to 1024 threads, two times, and a positive number");
    }
    for (int64_t i = 0; i < client_count; i++) {
        clients[i] = (struct client){0};
        clients[i].latencies = open_memstream(&clients[i].text, &clients[i].text_bytes);
        if (clients[i].latencies == NULL || !conn_open(&clients[i].conn, target)) {
            die(clients[i].latencies == NULL ? "out of memory" : clients[i].conn.why);
        }
    }
    from_ns = clock_ns(CLOCK_MONOTONIC) + warm_up_ns;
    until_ns = from_ns + measured_ns;
    for (int64_t i = 0; i < client_count; i++) {
        if (pthread_create(&clients[i].thread, NULL, run_client, &clients[i]) != 0) {
            die("cannot start a thread");
        }
    }
    finish_clients();
}

int main(int argc, char **argv)
{
    char line[256];

    if (argc != 2) {
        fprintf(stderr, "usage: %s HOST:PORT\n", argv[0]);
        return 2;
    }
    while (fgets(line, sizeof line, stdin) != NULL) {
        line[strcspn(line, "\n")] = '\0';
        inserting = strncmp(line, "insert ", 7) == 0;
        if (inserting || strncmp(line, "read ", 5) == 0) {
            run(argv[1], line + strcspn(line, " "));
            puts("ok");
        } else {
            puts("error expected insert or read");
        }
        fflush(stdout);
    }
    return 0;
}
