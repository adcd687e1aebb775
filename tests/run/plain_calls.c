/* For test_plain_file.py.
 *
 *   plain_calls list ROUNDS   lists `data` in several ways under a fast timer, and prints each count that it gets
 *   plain_calls remove        removes data/sub with nftw()
 *   plain_calls WAY           writes data/a.db to stdout through a stream */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <glob.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>

#pragma GCC diagnostic ignored "-Wdeprecated-declarations"

#define DATABASE "data/a.db"

static int n_visited;

static void *or_exit(void *opened)
{
    if (opened == NULL) {
        perror("cannot open it");
        exit(1);
    }
    return opened;
}

static int by_readdir(void)
{
    DIR *dir = or_exit(opendir("data"));
    int n = 0;

    while (readdir(dir) != NULL) {
        n++;
    }
    closedir(dir);
    return n;
}

static int by_readdir_r(void)
{
    DIR *dir = or_exit(opendir("data"));
    struct dirent room, *d;
    int n = 0;

    while (readdir_r(dir, &room, &d) == 0 && d != NULL) {
        n++;
    }
    closedir(dir);
    return n;
}

static int by_scandir(void)
{
    struct dirent **list;

    return scandir("data", &list, NULL, NULL);
}

static int by_glob(void)
{
    glob_t found;
    int n = 0;

    glob("data/*", GLOB_MARK, NULL, &found);
    glob("data/*/*", GLOB_APPEND, NULL, &found);
    glob("data/*-d*", GLOB_APPEND | GLOB_NOCHECK, NULL, &found);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        n += (int)strlen(found.gl_pathv[i]);
    }
    globfree(&found);
    return n;
}

static int count(const char *path, const struct stat *st, int kind, struct FTW *place)
{
    (void)path, (void)st, (void)kind, (void)place;
    n_visited++;
    return 0;
}

static int by_nftw(void)
{
    n_visited = 0;
    nftw("data", count, 8, FTW_CHDIR);
    return n_visited;
}

static void tick(int number)
{
    (void)number;
}

static void list(long rounds)
{
    int (*const ways[])(void) = {by_readdir, by_readdir_r, by_scandir, by_glob, by_nftw};

    sigaction(SIGALRM, &(struct sigaction){.sa_handler = tick}, NULL);
    setitimer(ITIMER_REAL, &(struct itimerval){{0, 500}, {0, 500}}, NULL);
    for (size_t way = 0; way < sizeof ways / sizeof ways[0]; way++) {
        for (int i = 0, before = 0; i < rounds; i++) {
            int n = ways[way]();

            if (n != before) {
                printf("%zu: %d\n", way, n);
            }
            before = n;
        }
    }
}

static int remove_entry(const char *path, const struct stat *st, int kind, struct FTW *place)
{
    (void)st, (void)kind, (void)place;
    return remove(path);
}

static FILE *open_stream(const char *way)
{
    char header[16];
    FILE *stream;

    if (strcmp(way, "stdin") == 0) {
        return stdin;
    }
    if (strcmp(way, "fdopen") == 0) {
        int fd = open(DATABASE, O_RDONLY);

        return fd >= 0 ? fdopen(fd, "r") : NULL;
    }
    stream = or_exit(fopen(DATABASE, "r"));
    if (strcmp(way, "freopen") == 0) {
        return freopen(DATABASE, "r", stream);
    }
    if (strcmp(way, "rewind") == 0) {
        bool is_at_end = fread(header, sizeof header, 1, stream) == 1 && fseek(stream, 0, SEEK_END) == 0;

        errno = 0;
        rewind(stream); // NOLINT(bugprone-unsafe-functions): this call is what is tested
        if (errno != 0 || !is_at_end) {
            exit(1);
        }
    }
    return stream;
}

static int copy(FILE *stream)
{
    char *line = NULL;
    size_t size = 0;
    bool has_failed;
    ssize_t n;

    while ((n = getline(&line, &size, stream)) > 0) {
        fwrite(line, 1, (size_t)n, stdout);
    }
    free(line);
    has_failed = ferror(stream);
    return fclose(stream) != 0 || has_failed;
}

int main(int argc, char **argv)
{
    if (argc == 3) {
        list(strtol(argv[2], NULL, 10));
        return 0;
    }
    if (strcmp(argv[1], "remove") == 0) {
        return nftw("data/sub", remove_entry, 8, FTW_DEPTH | FTW_PHYS) != 0;
    }
    return copy(or_exit(open_stream(argv[1])));
}
