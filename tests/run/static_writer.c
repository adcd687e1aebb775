/* Copies standard input over a file without dust's library, and prints the size that the file has after the close:
 * static_writer truncate|shorten|pause FILE. With "pause" it says "open" on stderr before it writes. */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

int main(int argc, char **argv)
{
    const char *how = argv[1], *path = argv[argc - 1];
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC | (strcmp(how, "shorten") != 0 ? O_TRUNC : 0), 0644);
    static char bytes[65536];
    struct stat st;
    ssize_t n;

    if (strcmp(how, "pause") == 0) {
        fputs("open\n", stderr);
    }
    while ((n = read(0, bytes, sizeof bytes)) > 0 && write(fd, bytes, (size_t)n) == n) {
    }
    if (fd < 0 || n != 0 || ftruncate(fd, lseek(fd, 0, SEEK_CUR)) != 0) {
        return 1;
    }
    if (close(fd) != 0) {
        puts("close failed");
    } else if (stat(path, &st) == 0) {
        printf("%lld\n", (long long)st.st_size);
    }
    return 0;
}
