/* Recovers an added database, or all databases of a member into a new directory. The steps are those of recover.c, but the
 * log is copied once, to a scratch directory beside the destination, and the member stays locked until the end.
 *
 * If the file of a database is gone, the user can put a copy beside its path, as NAME-base. The log is then applied to that
 * (raft/node/redo.h), and the summary says that the result is unchecked.
 *
 * Failure case: one of several databases cannot be recovered. The others are kept, and the error names the first that
 * has failed and says how many have. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/member/leftover.h"
#include "ext/member/recover_impl.h"
#include "ext/member/registry.h"
#include "ext/util/folder.h"
#include "raft/databases/placement.h"
#include "raft/identity/owning_member.h"
#include "raft/identity/root.h"
#include "vfs/disk/unmark.h"
#include "vfs/ipc/takeover.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/placeholder.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/file_rights.h"
#include "vfs/util/off_stack.h"
#include "vfs/util/tree.h"

#define BASE_SUFFIX "-base"

struct several {
    struct recovery *request;
    struct recovery log, one;
    struct root root;
    struct listing *listings;
    struct stored_name *name_records;
    unsigned n_done, n_failed, n_from_base;
    struct err failure; /* the first */
};

/* Finds the first database of the member that this file belongs to. DUST_NOTFOUND: there is no such member. */
static int first_of(const char *path, char first[FIRST_PATH_SIZE], struct err *e)
{
    int rv = DUST_OK;

    snprintf(first, FIRST_PATH_SIZE, "%s", path);
    if (label_exists(path)) {
        rv = owning_member_by_label(path, first, e);
    }
    return rv == DUST_OK && (first[0] == '\0' || !registry_is_member_path(first) || leftover_is(first)) ? DUST_NOTFOUND
                                                                                                        : rv;
}

/* The one member that has databases directly in this directory. */
static int first_in(const char *dir, char first[FIRST_PATH_SIZE], struct err *e)
{
    OFF_STACK(char, path, PATH_SIZE + 300);
    OFF_STACK(char, found, FIRST_PATH_SIZE);
    struct dir_reader d = {.stream = opendir(dir)};
    int rv = d.stream != NULL ? DUST_OK : err_sys(e, errno, "cannot read %s", dir);

    first[0] = '\0';
    while (dir_read(&d, rv == DUST_OK)) {
        size_t len = strlen(d.name) > strlen(DATA_SUFFIX) ? strlen(d.name) - strlen(DATA_SUFFIX) : 0;

        snprintf(path, PATH_SIZE + 300, "%s/%.*s", dir, (int)len, d.name);
        if (len == 0 || strcmp(d.name + len, DATA_SUFFIX) != 0 || first_of(path, found, NULL) != DUST_OK) {
            continue;
        }
        if (first[0] != '\0' && strcmp(first, found) != 0) {
            rv = err_set(
                e, DUST_MISUSE, "%s has the databases of more than one member: recover each file by itself", dir);
        }
        memcpy(first, found, FIRST_PATH_SIZE);
    }
    return rv == DUST_OK && first[0] == '\0' ? err_set(e, DUST_NOTFOUND, "%s has no member's database", dir) : rv;
}

/* Copies the member's log to the scratch directory, and lists the databases in it. */
static int read_log(struct several *s, struct err *e)
{
    const struct database_options options = {.timeout_ms = 1000, .turn_timeout_ms = 1000};
    struct recovery *log = &s->log;
    int rv = folder_make(log->dest, e);

    log->made_folder = rv == DUST_OK;
    if (rv == DUST_OK) {
        rv = recovery_copy_log(log, e);
    }
    if (rv == DUST_OK) {
        rv = database_new(&log->db, log->lib->base, log->dest, &options, e);
    }
    if (rv == DUST_OK) {
        rv = member_load(log->db->dir, &log->self, e);
    }
    if (rv == DUST_OK) {
        rv = store_format(log->db->store, log->self.page_size, &log->self.cluster, 0, 0, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    rv = salvage_list(log->db, &log->self, log->forgives_log, &log->found, &s->listings, &s->name_records, e);
    if (rv != DUST_OK && rv != DUST_NOMEM) {
        err_add(e, ". With " FORCED_RECOVERY " the readable part of the log is used. "
                   "Without a log, move each file away from its -dust directory and recover it by itself");
    }

    /* Unless it is forced or of a copy, a recovery is refused while the old cluster still has a majority. */
    return rv == DUST_OK && log->checks_majority ? recovery_check_majority(log, e) : rv;
}

/* Finds the name under which a database's files are on this machine. The files of a renamed database may not have moved
 * yet. */
static const char *name_of_files(const struct several *s, const struct listing *l)
{
    OFF_STACK(struct label, label, 1);
    OFF_STACK(char, dir, 2 * PATH_SIZE);

    for (const struct stored_name *t = s->name_records; t->id != 0; t++) {
        if (t->id == l->id) {
            snprintf(dir, 2 * PATH_SIZE, "%s/%s" DATA_SUFFIX, s->root.dir, t->name);
            if (label_load(dir, label, NULL) == DUST_OK && label->id == l->id) {
                return t->name;
            }
        }
    }
    return l->name;
}

/* Chooses the file to recover an added database from, and notes whether it is usable. A stand-in has the database while
 * another file has its path. */
static void choose_source(struct several *s, const struct listing *l)
{
    struct recovery *one = &s->one;
    struct file_facts file;
    OFF_STACK(struct label, label, 1);
    OFF_STACK(char, dir, PATH_SIZE + 16);

    data_file(one->src, PATH_SIZE - 1, s->log.src, DATA_OTHERS "/%llu", (unsigned long long)l->id);
    if (access(one->src, F_OK) != 0) {
        memset(one->src, 0, sizeof one->src);
        snprintf(one->src, PATH_SIZE - 1, "%.800s/%s", s->root.dir, name_of_files(s, l));
    }
    data_dir(dir, PATH_SIZE + 16, one->src);
    file = unmark_inspect(one->lib->base, one->src);

    /* A file that is not this database counts as missing, and the log then has to supply everything. */
    one->is_missing =
        file.kind == FILE_MISSING || file.kind == FILE_PLAIN ||
        (label_load(dir, label, NULL) == DUST_OK &&
            (label->id != l->id || (!vid_none(&label->imported) && !vid_equal(&label->imported, &l->born))));
    one->self.page_size = l->page_size;
}

/* Takes the copy that the user has supplied as the source, if there is one and the database's own file is gone. */
static bool choose_base(struct recovery *one, struct file_facts *base)
{
    size_t n = strlen(one->src);

    if (!one->is_missing || n + sizeof BASE_SUFFIX >= sizeof one->src) {
        return false;
    }
    memcpy(one->src + n, BASE_SUFFIX, sizeof BASE_SUFFIX);
    *base = unmark_inspect(one->lib->base, one->src);
    if (base->kind == FILE_MISSING) {
        memset(one->src + n, 0, sizeof BASE_SUFFIX);
    }
    return base->kind != FILE_MISSING;
}

/* Recovers one database to the new file `dest`. `l` is NULL for the first database. */
static int recover_one(
    struct several *s, const struct listing *l, const char *dest, const char *part_name, struct err *e)
{
    struct recovery *one = &s->one;
    struct file_facts base;
    int rv = folder_check_new(dest, e);

    *one = (struct recovery){.lib = s->log.lib,
        .has_folder = true,
        .force = s->log.force,
        .forgives_log = s->log.forgives_log,
        .self = s->log.self,
        .log = &s->log,
        .listing = l,
        .part_name = part_name};
    snprintf(one->dest, PATH_SIZE - 1, "%.1000s", dest);
    if (l != NULL) {
        choose_source(s, l);
    } else {
        memcpy(one->src, s->log.src, sizeof one->src);
    }
    if (rv == DUST_OK && choose_base(one, &base)) {
        s->n_from_base++;
        rv = recovery_run_from_base(one, &base, e);
    } else if (rv == DUST_OK) {
        rv = recovery_run_one(one, e);
    }
    return rv == DUST_OK ? folder_flush_parent(dest, e) : rv;
}

/* Gives the directories on the way to a database the rights of their originals, which may be all that keeps it private.
 * They stay with the owner of the new directory. */
static void copy_directory_rights(const struct several *s, const char *name)
{
    OFF_STACK(char, from, 2 * PATH_SIZE);
    OFF_STACK(char, to, 2 * PATH_SIZE);
    struct stat st;

    for (const char *slash = strchr(name, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        snprintf(from, 2 * PATH_SIZE, "%.1000s/%.*s", s->root.dir, (int)(slash - name), name);
        snprintf(to, 2 * PATH_SIZE, "%s/%.*s", s->request->dest, (int)(slash - name), name);
        if (lstat(to, &st) == 0) {
            file_rights_copy(from, to, S_IRWXU);
            (void)!lchown(to, st.st_uid, (gid_t)-1);
        }
    }
}

/* Recovers one database into the new directory, and counts the result. A failure does not stop the others. */
static void recover_into(struct several *s, const struct listing *l)
{
    const char *name = l != NULL ? l->name : s->root.first;
    OFF_STACK(char, dest, 2 * PATH_SIZE);
    struct err why;
    int rv = placement_make_room(s->request->dest, name, &why);

    snprintf(dest, 2 * PATH_SIZE, "%s/%s", s->request->dest, name);
    if (rv == DUST_OK) {
        copy_directory_rights(s, name);
        rv = recover_one(s, l, dest, s->log.found.n_added != 0 ? name : NULL, &why);
    }

    /* dust's own databases are left out of the number that the user is told. */
    s->n_done += rv == DUST_OK && strcmp(name, DIRECTORY_MEMBER) != 0 && !is_file_store(name);
    if (rv != DUST_OK && s->n_failed++ == 0) {
        s->failure = why;
    }
}

/* Creates the destination directory, and recovers every database that has content into it. `said` gets the summary for
 * the user. */
static int recover_all(struct several *s, char said[ERR_TEXT_MAX], struct err *e)
{
    const char *dest = s->request->dest;
    bool has_store = false;

    /* A store has the rights of the subdirectories, which come only with its files. */
    for (unsigned i = 0; i < s->log.found.n_added; i++) {
        has_store = has_store || is_file_store(s->listings[i].name);
    }
    if (mkdir(dest, 0700) != 0) {
        return err_sys(e, errno, "cannot create %s", dest);
    }
    if (has_store) {
        ownership_give(s->request->src, dest);
    } else {
        file_rights_copy(s->request->src, dest, S_IRWXU);
    }
    recover_into(s, NULL);
    for (unsigned i = 0; i < s->log.found.n_added; i++) {
        if (!vid_none(&s->listings[i].born)) {
            recover_into(s, &s->listings[i]);
        }
    }
    if (s->n_failed != 0) {
        return err_set(e, s->failure.code,
            "%u databases are recovered in %.100s, and %u are NOT. The first of those: %.400s", s->n_done,
            s->request->name, s->n_failed, s->failure.text);
    }
    if (s->n_from_base != 0) {
        snprintf(said, ERR_TEXT_MAX,
            "%.150s has %u plain databases. %u of them began from a " BASE_SUFFIX
            " file, and dust cannot tell whether that "
            "fits the log. Run PRAGMA integrity_check on each, and look at the rows before you use them",
            s->request->name, s->n_done, s->n_from_base);
        return folder_flush_parent(dest, e);
    }
    snprintf(said, ERR_TEXT_MAX,
        "%.150s has %u plain databases; the log ended at entry %llu of term %llu. Start your usual `dust run` or "
        "`dust serve` on it to create a new cluster, on one machine only%s",
        s->request->name, s->n_done, (unsigned long long)s->log.found.last_index,
        (unsigned long long)s->log.found.last_term,
        s->log.found.has_gap ? ". The log could not be read completely, so databases may lack their last transactions. "
                               "If a database is missing, recover its file by itself"
                             : "");
    return folder_flush_parent(dest, e);
}

/* Recovers the one added database that the request names. `said` gets the summary for the user. */
static int recover_added(struct several *s, char said[ERR_TEXT_MAX], struct err *e)
{
    const char *name = root_name_of(&s->root, s->request->src);

    for (unsigned i = 0; name != NULL && i < s->log.found.n_added; i++) {
        if (strcmp(s->listings[i].name, name) == 0 && !vid_none(&s->listings[i].born)) {
            int rv = recover_one(s, &s->listings[i], s->request->dest, NULL, e);

            snprintf(said, ERR_TEXT_MAX, "%.150s is a plain database of %u pages; the log %s entry %llu of term %llu",
                s->request->name, s->one.found.head.n_pages,
                s->log.found.has_gap ? "could not be read completely, and ended at"
                : s->one.log_lost    ? "does not lead on from it, and ended at"
                                     : "ended at",
                (unsigned long long)s->log.found.last_index, (unsigned long long)s->log.found.last_term);
            return rv;
        }
    }
    return DUST_NOTFOUND; /* it was dropped, so the file is all there is */
}

/* Runs the recovery while the member cannot be started, and removes the scratch copy of the log afterwards. */
static int recover_locked(struct several *s, bool is_directory, char said[ERR_TEXT_MAX], struct err *e)
{
    OFF_STACK(char, dir, PATH_SIZE + 16);
    struct hostlock lock;
    int rv = registry_begin_copy(s->log.src, e);

    if (rv != DUST_OK) {
        return rv;
    }

    /* The host lock keeps other processes away. It has no effect within this one, which is what registry_begin_copy is
     * for. */
    rv = hostlock_take_to_read(&lock, data_dir(dir, PATH_SIZE + 16, s->log.src), e);
    if (rv == DUST_OK) {
        rv = read_log(s, e);
    }
    if (rv == DUST_OK) {
        rv = is_directory ? recover_all(s, said, e) : recover_added(s, said, e);
    }
    recovery_undo(&s->log, e);
    hostlock_close(&lock);
    registry_end_copy();
    return rv;
}

/* Finds the member that the source belongs to, and recovers from its log: one added database, or all of them if the
 * source is a directory. */
int recover_several(struct recovery *r, char said[ERR_TEXT_MAX], struct err *e)
{
    bool is_directory = !label_exists(r->src);
    OFF_STACK(char, first, FIRST_PATH_SIZE);
    struct several *s = calloc(1, sizeof *s);
    int rv;

    if (s == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    rv = is_directory ? first_in(r->src, first, e) : first_of(r->src, first, e);
    if (rv == DUST_OK) {
        rv = root_load(first, &s->root, e);
    }
    if (rv == DUST_OK) {
        s->request = r;
        s->log.lib = r->lib;
        s->log.force = r->force;
        s->log.forgives_log = r->forgives_log;
        s->log.checks_majority = r->checks_majority;
        snprintf(s->log.src, PATH_SIZE - 1, "%.1000s", first);
        snprintf(s->log.dest, PATH_SIZE - 1, "%.1000s-recovering", r->dest);
        said[0] = '\0';
        rv = recover_locked(s, is_directory, said, e);

        /* The summary shortens paths, which may have cut a UTF-8 character in two. */
        text_mend(said);
    }
    free(s->listings);
    free(s->name_records);
    free(s);
    return rv;
}
