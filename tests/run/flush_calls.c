/* Writes "new" into a file that has "old" at its start, flushes that in one way, prints the result, and waits for its input to end:
 * flush_calls WAY FILE. It closes nothing, because a close could reveal the change. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#define LENGTH 3

static const char *way;

static bool is(const char *name)
{
    return strcmp(way, name) == 0;
}

static bool flush_mapping(int fd)
{
    char *bytes = mmap(NULL, LENGTH, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);

    if (bytes == MAP_FAILED) {
        return false;
    }
    memcpy(bytes, "new", sizeof "new" - 1);
    if (is("sync")) {
        return syncfs(fd) == 0;
    }
    return is("msync") ? msync(bytes, LENGTH, MS_SYNC) == 0 : fsync(fd) == 0;
}

/* The second write shows that the first has moved the offset. */
static bool write_synchronously(int fd)
{
    struct iovec parts[] = {{"e", 1}, {"w", 1}};

    if (fd < 0) {
        return false;
    }
    if (is("pwrite")) {
        return pwrite(fd, "new", LENGTH, 0) == LENGTH;
    }
    return write(fd, "n", 1) == 1 && writev(fd, parts, 2) == 2 && lseek(fd, 0, SEEK_CUR) == LENGTH;
}

static bool copy_synchronously(int fd)
{
    int source = open(".", O_TMPFILE | O_RDWR, S_IRUSR | S_IWUSR);
    off_t offset = 0;

    if (source < 0 || write(source, "new", LENGTH) != LENGTH) {
        return false;
    }
    if (is("sendfile")) {
        return sendfile(fd, source, &offset, LENGTH) == LENGTH && offset == LENGTH;
    }
    return copy_file_range(source, &offset, fd, NULL, LENGTH, 0) == LENGTH && offset == LENGTH;
}

static bool change(const char *path)
{
    bool is_copy = is("sendfile") || is("copy");
    bool is_synchronous = is("write") || is("pwrite") || is("append") || is("dup") || is_copy;
    int fd = open(path, O_RDWR | (is_synchronous ? O_DSYNC : 0) | (is("append") ? O_APPEND : 0));

    if (fd < 0) {
        return false;
    }
    if (is("msync") || is("mapped") || is("sync")) {
        return flush_mapping(fd);
    }
    if (is_copy) {
        return copy_synchronously(fd);
    }
    if (is("pwritev2")) {
        return pwritev2(fd, &(struct iovec){"new", LENGTH}, 1, 0, RWF_DSYNC) == LENGTH;
    }
    if (is("append")) {
        return ftruncate(fd, 0) == 0 && write_synchronously(fd);
    }
    if (is("dup")) {
        return write(STDERR_FILENO, "\n", 1) == 1 && write_synchronously(dup2(fd, STDERR_FILENO));
    }
    if (is_synchronous) {
        return write_synchronously(fd);
    }
    return write(fd, "new", LENGTH) == LENGTH && (is("fsync") ? fsync(fd) : syscall(SYS_fdatasync, fd)) == 0;
}

int main(int argc, char **argv)
{
    way = argv[1];
    puts(change(argv[argc - 1]) ? "flushed" : strerror(errno));
    fflush(stdout);
    return getchar() != EOF;
}
