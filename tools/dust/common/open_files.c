#include "tools/dust/common/open_files.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "vfs/util/fd.h"
#include "vfs/util/tree.h"

#define SOCKET_PREFIX "socket:["
#define FLAGS_LABEL "flags:"
#define EPHEMERAL_PORT_MIN 32768U
#define STATE_LISTEN "0A"
#define READS_PER_CHANGE 5U

/* These bound the time of one look. A server opens its listening sockets early. */
#define SOCKETS_MAX 512U
#define PROCESSES_MAX 64U
#define DESCRIPTORS_MAX 4096U

/* Calls `visit` for each open descriptor of a process, until it returns false. */
void open_files_visit(pid_t pid, open_file_fn visit, void *ctx)
{
    char folder[32], link[32 + NAME_MAX + 1], target[PATH_MAX];
    bool goes_on = true;

    snprintf(folder, sizeof folder, "/proc/%d/fd", (int)pid);
    for (struct dir_reader d = {.stream = opendir(folder)}; dir_read(&d, goes_on);) {

        snprintf(link, sizeof link, "%s/%s", folder, d.name);
        if (symlink_read(link, target, sizeof target)) {
            goes_on = visit(ctx, link, target);
        }
    }
}

struct family {
    pid_t processes[PROCESSES_MAX];
    unsigned n_processes;
};

/* Adds the children of a process to the family. The kernel lists a child under the thread that has started it. */
static void add_children(struct family *f, pid_t pid)
{
    char path[64 + NAME_MAX], *word = NULL;
    size_t size = 0;

    snprintf(path, sizeof path, "/proc/%d/task", (int)pid);
    for (struct dir_reader d = {.stream = opendir(path)}; dir_read(&d, true);) {
        FILE *children;

        snprintf(path, sizeof path, "/proc/%d/task/%s/children", (int)pid, d.name);
        children = fopen(path, "re");
        while (children != NULL && f->n_processes < PROCESSES_MAX && getdelim(&word, &size, ' ', children) > 0) {
            f->processes[f->n_processes++] = (pid_t)strtol(word, NULL, 10);
        }
        stream_close(children);
    }
    free(word);
}

void open_files_visit_tree(pid_t pid, open_file_fn visit, void *ctx)
{
    struct family family = {.processes = {pid}, .n_processes = 1};

    /* The list grows while it is walked, and so covers the descendants. */
    for (unsigned i = 0; i < family.n_processes; i++) {
        open_files_visit(family.processes[i], visit, ctx);
        add_children(&family, family.processes[i]);
    }
}

int open_files_flags(const char *link)
{
    char path[64 + NAME_MAX], text[128] = "";
    const char *flags;

    snprintf(path, sizeof path, "/proc/%d/fdinfo%s", (int)open_files_process(link), strrchr(link, '/'));
    (void)fd_read_start(path, 0, text, sizeof text - 1);
    flags = strstr(text, FLAGS_LABEL);
    return flags != NULL ? (int)strtol(flags + strlen(FLAGS_LABEL), NULL, 8) : 0;
}

/* ---- ports ---- */

struct search {
    pid_t process;
    uint64_t inodes[SOCKETS_MAX], checksum;
    unsigned n_sockets, n_descriptors;
    bool listens[EPHEMERAL_PORT_MIN];
};

static bool note_socket(void *ctx, const char *link, const char *target)
{
    struct search *s = ctx;

    (void)link;
    if (s->n_sockets < SOCKETS_MAX && strncmp(target, SOCKET_PREFIX, strlen(SOCKET_PREFIX)) == 0) {
        s->inodes[s->n_sockets] = strtoull(target + strlen(SOCKET_PREFIX), NULL, 10);
        s->checksum += s->inodes[s->n_sockets++];
    }
    return ++s->n_descriptors < DESCRIPTORS_MAX;
}

/* Notes the ports on which the search's sockets listen, from one of the kernel's TCP tables. */
static void read_socket_table(struct search *s, const char *name)
{
    char line[256], port[5], state[3], inode[21];
    FILE *table;

    snprintf(line, sizeof line, "/proc/%d/net/%s", (int)s->process, name);
    table = fopen(line, "re");
    while (table != NULL && fgets(line, sizeof line, table) != NULL) {
        unsigned long number;

        if (sscanf(line, "%*s %*[0-9A-F]:%4s %*s %2s %*s %*s %*s %*s %*s %20s", port, state, inode) != 3) {
            continue;
        }

        /* The table has the listening sockets first, so the connections of a busy server are not read. */
        if (strcmp(state, STATE_LISTEN) != 0) {
            break;
        }
        number = strtoul(port, NULL, 16);
        for (unsigned i = 0; i < s->n_sockets && number < EPHEMERAL_PORT_MIN; i++) {
            s->listens[number] = s->listens[number] || s->inodes[i] == strtoull(inode, NULL, 10);
        }
    }
    stream_close(table);
}

static void write_ports(const struct search *s, char out[PORTS_TEXT_SIZE])
{
    size_t n = 0;

    out[0] = '\0';
    for (unsigned port = 1; port < EPHEMERAL_PORT_MIN && n + sizeof " 65535" <= PORTS_TEXT_SIZE; port++) {
        if (s->listens[port]) {
            n += (size_t)snprintf(out + n, PORTS_TEXT_SIZE - n, "%s%u", n != 0 ? " " : "", port);
        }
    }
}

/* Updates the list of the TCP ports on which a process and its descendants listen. */
void ports_update(struct ports *ports, pid_t pid)
{
    struct search *s = calloc(1, sizeof *s);

    if (s == NULL) {
        return;
    }
    s->process = pid;
    open_files_visit_tree(pid, note_socket, s);

    /* The kernel takes milliseconds for its tables. So they are read when the sockets have changed, and a few times more, because a
     * socket may not have been listening yet. */
    if (s->checksum != ports->sockets) {
        ports->n_reads = 0;
    }
    if (s->n_sockets != 0 && ports->n_reads < READS_PER_CHANGE) {
        read_socket_table(s, "tcp");
        read_socket_table(s, "tcp6");
        write_ports(s, ports->text);
        ports->n_reads++;
    }
    ports->sockets = s->checksum;
    free(s);
}

static bool has_port(const char *list, unsigned long port)
{
    for (char *end = NULL; *list != '\0'; list = end) {
        if (strtoul(list, &end, 10) == port) {
            return true;
        }
        if (end == list) {
            break;
        }
    }
    return false;
}

unsigned ports_find_missing(const char *expected, const char *found)
{
    char *end = NULL;

    for (unsigned long port; (port = strtoul(expected, &end, 10)) != 0; expected = end) {
        if (!has_port(found, port)) {
            return (unsigned)port;
        }
    }
    return 0;
}

void open_files_visit_newest(int n_processes, open_file_fn visit, void *ctx)
{
    struct dirent **names = NULL;
    int n = scandir("/proc", &names, NULL, NULL);

    for (int i = n - 1; i >= 0; i--) {
        pid_t pid = (pid_t)strtol(names[i]->d_name, NULL, 10);

        if (pid > 0 && pid != getpid() && n - i <= n_processes) {
            open_files_visit(pid, visit, ctx);
        }
        free(names[i]);
    }
    free((void *)names);
}

pid_t open_files_process(const char *link)
{
    return (pid_t)strtol(link + strlen("/proc/"), NULL, 10);
}
