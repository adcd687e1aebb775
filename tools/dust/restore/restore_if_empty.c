/* The flag says that the database is the archive's. So the member never runs with other data while the archive has
 * some.
 *
 *   the database                         there is no archive yet    the archive has data
 *   missing, or without tables           begins empty               is restored
 *   restored or recovered from it        -                          goes on as the next generation
 *   a member that has a generation       goes on                    goes on
 *   anything else                        goes on                    is refused
 *
 * The library asks for the restore only when the member is about to begin a new cluster (ext/member/new_cluster.h). With
 * --join that is after the new members have chosen this one (raft/membership/bootstrap.c). So a member that can join a
 * cluster never restores, and of several new members exactly one does. From the start of the command until the member
 * is open, other programs are kept away (ext/member/restoring.h). If the archive has several databases, all of this is
 * about the first one, and restored.c adds the others.
 *
 * Failure cases
 *   - No target that answers has an archive: a new cluster fails to start. An existing member starts, and is stopped
 *     if its archiver then finds that every archive is another cluster's.
 *   - The newest archive is damaged: the next one is restored.
 *   - The newest archive stops answering: the next one is restored only if it is about as new.
 *   - The process ends during the restore: programs are refused until the next start has restored again. */
#include "tools/dust/restore/restore_if_empty.h"

#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "ext/util/folder.h"
#include "raft/identity/bootstrap_file.h"
#include "raft/identity/member.h"
#include "tools/dust/cli/archive_library.h"
#include "tools/dust/cli/stop.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/restore/port_keeper.h"
#include "tools/dust/restore/restored.h"
#include "vfs/format/lineage.h"
#include "vfs/format/mark.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"
#include "vfs/util/thread.h"

#define BRIEF_CHECK_MS 3000
#define ABOUT_AS_NEW_US ((uint64_t)10 * 1000000)
#define WAIT_MS 100
#define TABLE_LEAF 13 /* the type of a b-tree page */
#define NAME_SIZE (REAL_PATH_SIZE + 16)
#define AT_CELL_COUNT (HEADER_SIZE + 3) /* two bytes in page 1: the number of cells in the schema's root */

static const struct request *request;
static const struct archive_module *module;
static const struct archiver_options *options;
static char database[REAL_PATH_SIZE], work[RESTORED_PATH_SIZE];

static void say(const char *line)
{
    archive_clear_progress();
    options->log(line);
}

static void say_about(const char *url, const char *kind, const char *text)
{
    char line[ARCHIVER_URL_MAX + ERR_TEXT_MAX + 64];

    snprintf(line, sizeof line, "archive %s: %s%s", url, kind, text);
    say(line);
}

static void warn(const char *text)
{
    char line[2 * ERR_TEXT_MAX];

    snprintf(line, sizeof line, "warning: %s", text);
    options->log(line);
}

static struct reader retrying_reader(const char *url)
{
    return (struct reader){url, &options->keys, {.for_ms = (uint32_t)request->timeout_ms, .warn = warn}};
}

/* ---- what the targets hold ---- */

struct candidate {
    const char *url;
    struct summary summary;
};

/* Returns whether archive `a` is further than `b`: by the index within one cluster, then by descent, and else by the
 * time. */
static bool is_newer(const struct summary *a, const struct summary *b)
{
    if (vid_equal(&a->cluster, &b->cluster)) {
        return a->index > b->index;
    }
    return lineage_continues(&a->cluster, &b->cluster) ||
           (!lineage_continues(&b->cluster, &a->cluster) && a->time_us > b->time_us);
}

/* Finds the archives, newest first. It fails if there is none, unless that is certain. */
static int find_archives(struct candidate found[ARCHIVE_TARGETS_MAX], unsigned *n, struct err *e)
{
    static const struct vid none;
    int failure = DUST_OK;

    *n = 0;
    for (unsigned i = 0; i < options->n_urls; i++) {
        struct candidate c = {.url = options->urls[i]};
        struct reader reader = retrying_reader(c.url);
        struct err why;
        int rv = module->summarize(&reader, &none, &c.summary, &why);

        if (rv == DUST_OK) {
            unsigned place = (*n)++;

            for (; place > 0 && is_newer(&c.summary, &found[place - 1].summary); place--) {
                found[place] = found[place - 1];
            }
            found[place] = c;
        } else if (rv != DUST_NOTFOUND) {
            failure = err_set(e, DUST_IO, "--restore-if-empty cannot read %s: %s", c.url, why.text);
            if (options->n_urls > 1) {
                say_about(c.url, "warning: ", why.text);
            }
        }
    }

    /* A target that cannot be read may have the data, so the cluster must not begin empty. */
    return *n != 0 ? DUST_OK : failure;
}

/* ---- a database that has data ---- */

int restore_if_empty_refusal(const char *url, struct err *e)
{
    if (is_directory_member(database)) {
        return err_set(e, DUST_EXISTS,
            "%.150s holds the data of another cluster, from which the databases in %.*s were not restored. To use the "
            "archive's data, stop the programs, move everything in that directory away, and start again. To keep the "
            "directory's data, give --archive a new URL",
            url, (int)(strlen(database) - strlen(DIRECTORY_MEMBER)), database);
    }
    return err_set(e, DUST_EXISTS,
        "%.150s holds the data of another cluster, from which %.150s was not restored. Did a program create the file "
        "before the restore? To use the archive's data, stop the programs, move the file and its state directory away, "
        "and start again. To keep the file's data, give --archive a new URL",
        url, database);
}

/* Returns the URL of an archive if it is certain that none admits the cluster. */
static void *find_foreign(void *cluster)
{
    const char *foreign = NULL;

    for (unsigned i = 0; i < options->n_urls; i++) {
        struct reader reader = {.url = options->urls[i], .keys = &options->keys};
        struct summary summary;
        struct err why;
        int rv = module->summarize(&reader, cluster, &summary, &why);

        if (rv == DUST_OK ? summary.admits : rv != DUST_NOTFOUND) {
            return NULL;
        }
        foreign = rv == DUST_OK ? reader.url : foreign;
    }
    return (void *)foreign;
}

/* Refuses the cluster if every archive is another's. It accepts the cluster if the targets do not answer in time. */
static int check_briefly(const struct vid *cluster, struct err *e)
{
    struct vid *copy = malloc(sizeof *copy);
    void *foreign = NULL;
    pthread_t thread;

    if (copy == NULL) {
        return out_of_memory(e);
    }

    /* A target that hangs must not keep a member from starting, so the thread may be left behind with its argument. */
    *copy = *cluster;
    if (pthread_create(&thread, NULL, find_foreign, copy) == 0 &&
        !thread_join_until(thread, &foreign, clock_ms() + BRIEF_CHECK_MS)) {
        pthread_detach(thread);
        return DUST_OK;
    }
    free(copy);
    return foreign != NULL ? restore_if_empty_refusal(foreign, e) : DUST_OK;
}

static int check(const struct vid *cluster, struct err *e)
{
    struct candidate found[ARCHIVE_TARGETS_MAX];
    unsigned n;
    int rv;

    if (!vid_none(cluster)) {
        return check_briefly(cluster, e);
    }
    rv = find_archives(found, &n, e);
    return rv == DUST_OK && n != 0 ? restore_if_empty_refusal(found[0].url, e) : rv;
}

static bool has_empty_schema(void)
{
    uint8_t page[AT_CELL_COUNT + 2];
    FILE *file = fopen(database, "re");
    bool is_read = file != NULL && fread(page, sizeof page, 1, file) == 1;

    stream_close(file);
    return is_read && page[HEADER_SIZE] == TABLE_LEAF && page[AT_CELL_COUNT] == 0 && page[AT_CELL_COUNT + 1] == 0;
}

/* Checks an existing member against the archives. If it is refused, but is alone, stopped and empty, its file is set
 * aside so that the archive is restored. */
static int check_member(const struct member *self, const char *directory, struct err *e)
{
    char aside[NAME_SIZE];
    int rv = check_briefly(&self->cluster, e);

    if (rv != DUST_EXISTS || !member_is_alone(self) || folder_in_use(directory) || !has_empty_schema()) {
        return rv;
    }

    /* A program may have begun this cluster just by opening the missing file. Without that file, the library sets the
     * data directory aside and begins again (ext/member/replaced.c). */
    snprintf(aside, sizeof aside, "%s-replaced", database);
    if (options->api->restoring_begin(database, true, NULL) != DUST_OK) {
        return rv;
    }
    return rename(database, aside) == 0 ? DUST_OK : rv;
}

/* ---- a database without data ---- */

static int place(struct restored *restored, const char *to, struct err *e)
{
    int rv = restored->n != 0 ? restored_to_member(restored, work, database, to, e) : DUST_OK;

    restored_discard(work);
    free(restored->files);
    return rv == DUST_OK ? DUST_OK : DUST_REFUSED;
}

/* Restores the newest usable archive into the file `to`, for a new cluster. DUST_NOTFOUND: there is no archive yet. */
static int restore(const char *to, struct err *e)
{
    struct restore_request r = {.path = to,
        .work = work,
        .mode = 0600, /* the original may have been private */
        .say = say,
        .warn = warn,
        .progress = archive_show_progress};
    struct candidate found[ARCHIVE_TARGETS_MAX];
    uint64_t least_us = 0;
    unsigned n;
    int rv = find_archives(found, &n, e);

    if (rv == DUST_OK && n == 0) {
        say("there is no archive to restore yet, so the cluster begins with an empty database");
        return DUST_NOTFOUND;
    }
    for (const struct candidate *c = found; c < found + n && c->summary.time_us >= least_us; c++) {
        struct restored restored;
        struct err why;

        if (c != found) {
            say_about(c[-1].url, "warning: ", e->text);
        }
        say_about(c->url, "",
            is_newer(&found[0].summary, &c->summary)
                ? "warning: the cluster begins from this archive, which lacks the other one's last transactions"
                : "there is no local data and no cluster to join, so the cluster begins from this archive");
        r.from = retrying_reader(c->url);
        restored_choose_work(database, work);
        rv = module->restore(&r, &restored, &why);
        archive_clear_progress();
        if (rv == DUST_OK) {
            return place(&restored, to, e);
        }

        /* An archive that is not damaged may work again later, so fall back only to one that is about as new. */
        if (rv != DUST_CORRUPT && c->summary.time_us > least_us + ABOUT_AS_NEW_US) {
            least_us = c->summary.time_us - ABOUT_AS_NEW_US;
        }
        rv = err_set(e, DUST_IO, "`dust restore %s` fails: %s", c->url, why.text);
    }
    return rv;
}

static void hold_address(bool is_held)
{
    if (is_held) {
        port_keeper_start(request->bind);
    } else {
        port_keeper_stop();
    }
}

static int keep_programs_away(struct err *e)
{
    int rv = options->api->restoring_begin(database, true, e);

    if (rv == DUST_BUSY) {
        say("another process is restoring the database; this one waits for it");
    }
    while (rv == DUST_BUSY) {
        poll(NULL, 0, WAIT_MS + getpid() % WAIT_MS); /* two that start together both step back */
        rv = options->api->restoring_begin(database, true, e);
    }
    return rv;
}

/* Sets up --restore-if-empty: installs the hooks that restore a new cluster, and checks an existing member's
 * archive. */
int restore_if_empty_arrange(
    const struct request *r, const char *path, const struct archive_module *m, const struct archiver_options *o)
{
    static const struct new_cluster_hooks hooks = {.check = check, .restore = restore, .hold_address = hold_address};
    char real[REAL_PATH_SIZE], directory[NAME_SIZE];
    struct member self;
    struct err e;
    int rv = DUST_OK;

    request = r;
    module = m;
    options = o;
    snprintf(database, sizeof database, "%s", real_path(path, real));
    data_dir(directory, sizeof directory, database);
    o->api->set_new_cluster_hooks(&hooks);
    stop_before_ending(m->abandon_restore);

    /* An existing member is checked now. For a new one, the library calls the hooks if it begins a cluster. */
    if (member_load(directory, &self, NULL) == DUST_OK && !abandoned_is_marked(directory) &&
        (has_marks(database, false) || !member_is_alone(&self))) {
        rv = vid_none(&self.cluster) ? DUST_OK : check_member(&self, directory, &e);
    } else if (r->join == NULL || r->may_bootstrap) {
        rv = keep_programs_away(&e);
    } else {
        o->log("--restore-if-empty: with --join, a member restores only if it also has --bootstrap-expect. This one "
               "joins");
    }
    return rv == DUST_OK ? EXIT_OK : complain(EXIT_FAILED, "%s", e.text);
}

void restore_if_empty_done(void)
{
    if (module != NULL) {
        options->api->restoring_end(database);
    }
}
