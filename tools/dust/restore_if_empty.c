/* The library calls this file only when the member is about to begin a new cluster on a missing or empty database. With
 * --join that is only after the new members have chosen this one (raft/membership/bootstrap.c). So a member that has
 * data, or that can join a cluster, never restores, and of several new members exactly one does.
 *
 *   empty ──restored, and PATH-restored names the old cluster──▶ plain ──the cluster begins──▶ member, without that
 * file
 *
 * The new cluster's id is derived from the old one's, which lets it continue the same archive (vfs/format/lineage.h).
 *
 * Failure cases
 *   - No target has an archive: the cluster begins empty. This is the first deployment.
 *   - No target that answers has one, or the newest one cannot be restored: the start fails, and creates nothing.
 *   - The process ends during the restore: nothing is left, and the next start restores again.
 *   - It ends after the restore: the next start finds the database and PATH-restored, and goes on from there. */
#include "tools/dust/restore_if_empty.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#include "tools/dust/archive_library.h"
#include "tools/dust/stop.h"

static const struct archive_module *module;
static const struct archiver_options *options;

static char *marker_of(const char *path, char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, "%s-restored", path);
    return out;
}

static int write_marker(const char *path, const struct vid *cluster, struct err *e)
{
    char name[PATH_MAX], hex[VID_HEX_SIZE];
    int fd = open(marker_of(path, name), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600), rv = DUST_OK;

    if (fd < 0 || dprintf(fd, "%s\n", vid_hex(cluster, hex)) < 0 || fsync(fd) != 0) {
        rv = err_sys(e, errno, "cannot write %s", name);
    }
    if (fd >= 0) {
        close(fd);
    }
    return rv;
}

static bool read_marker(const char *path, struct vid *cluster)
{
    char name[PATH_MAX], hex[VID_HEX_SIZE] = "";
    int fd = open(marker_of(path, name), O_RDONLY | O_CLOEXEC);
    bool found = fd >= 0 && read(fd, hex, sizeof hex - 1) == sizeof hex - 1 && vid_parse(cluster, hex);

    if (fd >= 0) {
        close(fd);
    }
    return found;
}

static void say(const char *line)
{
    archive_clear_progress();
    options->log(line);
}

static void say_about(const char *url, const char *text)
{
    char line[ARCHIVER_URL_MAX + ERR_TEXT_MAX + 32];

    snprintf(line, sizeof line, "archive %s: %s", url, text);
    say(line);
}

/* Sets *url to the archive with the newest transaction, or to NULL if there is certainly none. */
static int choose_archive(const char **url, struct err *e)
{
    uint64_t newest_us = 0;
    int failure = DUST_OK;

    *url = NULL;
    for (unsigned i = 0; i < options->n_urls; i++) {
        uint64_t time_us;
        struct err why;
        int rv = module->last_commit(options->urls[i], &options->keys, &time_us, &why);

        if (rv == DUST_OK && (*url == NULL || time_us > newest_us)) {
            *url = options->urls[i];
            newest_us = time_us;
        } else if (rv != DUST_OK && rv != DUST_NOTFOUND) {
            failure = err_set(e, DUST_IO, "--restore-if-empty cannot read %s: %s", options->urls[i], why.text);
            if (options->n_urls > 1) {
                say_about(options->urls[i], why.text);
            }
        }
    }
    return *url != NULL ? DUST_OK : failure;
}

/* SQLite would put the contents of these into the restored file. */
static int check_no_journal(const char *path, struct err *e)
{
    static const char *const suffixes[] = {"-journal", "-wal"};
    char name[PATH_MAX];

    for (size_t i = 0; i < sizeof suffixes / sizeof suffixes[0]; i++) {
        snprintf(name, sizeof name, "%s%s", path, suffixes[i]);
        if (access(name, F_OK) == 0) {
            return err_set(e, DUST_REFUSED, "--restore-if-empty: %s is left from an earlier database. Delete it", name);
        }
    }
    return DUST_OK;
}

static int fill(const char *path, struct err *e)
{
    struct restore_request request = {.keys = &options->keys,
        .path = path,
        .mode = 0644, /* as SQLite creates a database */
        .replaces_empty = true,
        .say = say,
        .warn = say,
        .progress = archive_show_progress,
        .before_publish = write_marker};
    char marker[PATH_MAX];
    struct err why;
    int rv = choose_archive(&request.url, e);

    unlink(marker_of(path, marker));
    if (rv == DUST_OK && request.url == NULL) {
        say("there is no archive to restore yet, so the cluster begins with an empty database");
        return DUST_OK;
    }
    rv = rv == DUST_OK ? check_no_journal(path, e) : rv;
    if (rv != DUST_OK) {
        return rv;
    }
    say_about(request.url, "there is no local data and no cluster to join, so the cluster begins from this archive");
    rv = module->restore(&request, &why);
    archive_clear_progress();
    return rv == DUST_OK ? DUST_OK : err_set(e, DUST_IO, "`dust restore %s` fails: %s", request.url, why.text);
}

void restore_if_empty_arrange(const struct request *r, const struct archive_module *m, const struct archiver_options *o)
{
    static const struct founding_hooks hooks = {.fill = fill, .predecessor = read_marker};

    module = m;
    options = o;
    o->api->set_founding_hooks(&hooks);
    stop_before_ending(m->abandon_restore);
    if (r->join != NULL && !r->may_bootstrap && !is_member(r->args[0])) {
        o->log("--restore-if-empty: with --join, a member restores only if it also has --bootstrap-expect. This one "
               "joins");
    }
}

void restore_if_empty_done(const char *path)
{
    char marker[PATH_MAX];

    if (module != NULL) {
        unlink(marker_of(path, marker));
    }
}
