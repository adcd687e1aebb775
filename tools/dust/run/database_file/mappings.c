#include "tools/dust/run/database_file/mappings.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "vfs/paths/untrapped.h"
#include "vfs/util/fd.h"

#define LINE_BYTES 2048
#define HEXADECIMAL 16

/* Reads "START-END rw-s OFFSET MAJOR:MINOR INODE PATH". Returns whether it is a shared mapping of a file. */
static bool parse(char *line, struct mapping *out)
{
    unsigned major_number, minor_number;
    char *at;

    out->start = strtoull(line, &at, HEXADECIMAL);
    out->end = strtoull(at + 1, &at, HEXADECIMAL);
    if (strlen(at) <= strlen(" rw-s ") || at[strlen(" rw-")] != 's') {
        return false;
    }
    out->is_writable = at[strlen(" r")] == 'w';
    (void)strtoull(at + strlen(" rw-s "), &at, HEXADECIMAL);
    major_number = (unsigned)strtoul(at, &at, HEXADECIMAL);
    minor_number = (unsigned)strtoul(at + 1, &at, HEXADECIMAL);
    out->device = makedev(major_number, minor_number);
    out->inode = strtoull(at, &at, 10);
    out->path = at + strspn(at, " ");
    return out->path[0] == '/';
}

struct reader {
    int fd;
    char bytes[LINE_BYTES];
    size_t start, end;
    bool is_cut; /* the last line was too long, and its rest is still to be skipped */
};

/* Returns the next line of the list, cut to the size of the buffer, or NULL at the end. */
static char *next_line(struct reader *r)
{
    for (;;) {
        char *line = r->bytes + r->start, *line_end = memchr(line, '\n', r->end - r->start);
        bool is_rest = r->is_cut;
        ssize_t n;

        if (line_end == NULL && r->end - r->start == sizeof r->bytes) {
            line_end = line + sizeof r->bytes - 1;
        }
        if (line_end != NULL) {
            r->is_cut = *line_end != '\n';
            *line_end = '\0';
            r->start += (size_t)(line_end - line) + 1;
            if (!is_rest) {
                return line;
            }
            continue;
        }

        /* The buffer has no whole line. Move the rest to its start, and read more. */
        r->end -= r->start;
        r->start = 0;
        memmove(r->bytes, line, r->end);
        n = read(r->fd, r->bytes + r->end, sizeof r->bytes - r->end);
        if (n <= 0) {
            return NULL;
        }
        r->end += (size_t)n;
    }
}

int mappings_open(pid_t process)
{
    char path[sizeof "/proc/2147483647/maps" + 1] = "/proc/self/maps";

    if (process != 0) {
        snprintf(path, sizeof path, "/proc/%d/maps", (int)process);
    }
    return (int)syscall(SYS_openat, untrapped_directory(AT_FDCWD), path, (long)(O_RDONLY | O_CLOEXEC), 0L);
}

/* Reads a process's list of mappings line by line, and passes each shared mapping of a file to `visit`. */
bool mappings_visit(int list, bool (*visit)(const struct mapping *m, void *ctx), void *ctx)
{
    struct reader reader = {.fd = list};
    bool goes_on = reader.fd >= 0;
    struct mapping m;
    char *line;

    while (goes_on && (line = next_line(&reader)) != NULL) {
        if (parse(line, &m)) {
            /* A line that was too long has lost the end of its path, which could then name another file. */
            m.path = reader.is_cut ? "" : m.path;
            goes_on = visit(&m, ctx);
        }
    }
    fd_close(reader.fd);
    return goes_on;
}

/* On Btrfs and on an overlay, the list has another device than stat(). */
void mapping_describe(const struct mapping *m, struct stat *out)
{
    bool is_found = syscall(SYS_newfstatat, (long)AT_FDCWD, m->path, out, 0L) == 0 && out->st_ino == m->inode;

    if (!is_found) {
        *out = (struct stat){.st_mode = S_IFREG, .st_dev = m->device, .st_ino = m->inode};
    }
}
