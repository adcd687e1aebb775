/* The file `seen-logs` is a `struct seen_file`. Its numbers are little-endian. */
#include "raft/databases/seen_logs.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/databases/vacated.h"
#include "raft/membership/versions.h"
#include "raft/util/work.h"
#include "vfs/format/page_sum.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/util/bytes.h"
#include "vfs/util/fd.h"

#define PERIOD_MS 1000U
#define CALL_MS 1000U

struct seen_line {
    uint8_t id[8], boot[8], had[8], before[8];
};

struct seen_file {
    struct seen_line lines[MEMBER_SEEN_MAX]; /* unused ones are zeros */
    uint8_t releases_size[4], releases[VERSIONS_TABLE_SIZE];
    uint8_t checksum[8];
};

struct seen_logs {
    struct seen_file file; /* as last written. The worker reads it while `is_writing` is set */
    struct work work;
    bool is_writing;
    bool writes_releases;       /* the write has new ones */
    bool has_releases_to_merge; /* that needs the configuration, so it waits for the first tick */
    uint64_t due_ms;
};

struct seen_logs *seen_logs_new(void)
{
    return calloc(1, sizeof(struct seen_logs));
}

static uint64_t checksum_of(const struct seen_file *file)
{
    return page_sum(file, offsetof(struct seen_file, checksum));
}

static void encode(const struct node *n, struct seen_file *out)
{
    const struct starts *s = &n->starts;

    memset(out, 0, sizeof *out);
    for (unsigned i = 0; i < s->n; i++) {
        put64(out->lines[i].id, s->line[i].id);
        put64(out->lines[i].boot, s->line[i].boot);
        put64(out->lines[i].had, s->line[i].had);
        put64(out->lines[i].before, s->line[i].before);
    }
    put32(out->releases_size, versions_table(n, out->releases));
    put64(out->checksum, checksum_of(out));
}

void seen_logs_load(struct node *n)
{
    struct seen_file *file = &n->seen_logs->file;
    int fd = fd_high(open(DATA_IN(n->db->dir, DATA_SEEN_LOGS), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
    bool is_whole = fd >= 0 && read(fd, file, sizeof *file) == sizeof *file;

    fd_close(fd);
    if (!is_whole || get64(file->checksum) != checksum_of(file) || get32(file->releases_size) > sizeof file->releases) {
        return;
    }
    n->seen_logs->has_releases_to_merge = true;
    for (const struct seen_line *l = file->lines; l < file->lines + MEMBER_SEEN_MAX; l++) {
        starts_recall(&n->starts, get64(l->id), get64(l->boot), get64(l->had), get64(l->before));
    }
}

/* A member that does not keep the logs' positions writes the file only for new releases. */
static void write_file(const struct database *db, struct seen_file file, bool has_new_releases, bool flushes)
{
    int fd;

    if (!vacated_is_kept(db->path)) {
        if (!has_new_releases) {
            return;
        }
        memset(file.lines, 0, sizeof file.lines);
        put64(file.checksum, checksum_of(&file));
    }
    fd = ownership_open(DATA_IN(db->dir, DATA_SEEN_LOGS), O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC);
    if (fd >= 0 && write(fd, &file, sizeof file) == sizeof file && flushes) {
        (void)fdatasync(fd);
    }
    fd_close(fd);
}

static void write_run(struct work *work)
{
    const struct node *n = work->data;

    write_file(n->db, n->seen_logs->file, n->seen_logs->writes_releases, false);
}

static void write_done(struct work *work)
{
    const struct node *n = work->data;

    n->seen_logs->is_writing = false;
}

void seen_logs_tick(struct node *n)
{
    struct seen_logs *s = n->seen_logs;
    struct seen_file now;

    if (s->has_releases_to_merge) {
        versions_merge(n, s->file.releases, get32(s->file.releases_size));
        s->has_releases_to_merge = false;
    }
    if (s->is_writing || n->starts.n == 0) {
        return;
    }
    s->writes_releases = versions_take_news(n);
    if (!s->writes_releases && node_now(n) < s->due_ms) {
        return;
    }
    s->due_ms = node_now(n) + PERIOD_MS;
    encode(n, &now);
    if (memcmp(&now, &s->file, sizeof now) == 0) {
        return;
    }
    s->file = now;
    s->is_writing = true;
    s->work.data = n;
    work_queue(&n->loop, &s->work, write_run, write_done);
}

/* Answers with the file's content, and the number of members in it. A member that is offline has no configuration. */
static void encode_run(struct node *n, struct job *job)
{
    struct seen_file *file = n->running ? malloc(sizeof *file) : NULL;

    if (file != NULL) {
        encode(n, file);
    }
    call_answer((struct call *)job, DUST_OK, NULL, file != NULL ? n->starts.n : 0, file);
}

void seen_logs_save(struct node *n)
{
    struct call_result r = {.data = NULL};

    if (jobs_call(n, encode_run, 0, 0, CALL_MS, &r, NULL) == DUST_OK && r.num != 0) {
        write_file(n->db, *(const struct seen_file *)r.data, false, true);
    }
    free(r.data);
}
