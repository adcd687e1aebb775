/* Recovering without a majority, offline. See recover.h.
 *
 *     1. src's folder is locked as by a process that has the member open, so that no other can
 *     2. the database, its journal and the folder are copied beside dest; src is not touched any more
 *     3. the copy's log is put into effect (raft/node/salvage.h)
 *     4. the other voters in it are called: if they and this one would be a majority, the cluster is not lost
 *     5. the copy is checkpointed, its marks are taken off, its folder is removed: dest is an ordinary database
 *
 * All that happens under another name (vfs/paths/partial.h), so a crash leaves nothing in the way of the next try. src is as it
 * was at any time. */
#include "ext/member/recover.h"

#include <arpa/inet.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/member/new_cluster.h"
#include "ext/member/recover_impl.h"
#include "ext/member/registry.h"
#include "ext/util/folder.h"
#include "raft/net/lookup.h"
#include "raft/node/salvage.h"
#include "raft/replication/catalog.h"
#include "vfs/format/lineage.h"
#include "vfs/ipc/takeover.h"
#include "vfs/util/clock.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_rights.h"
#include "vfs/util/file_tests.h"
#include "vfs/util/off_stack.h"
#include "vfs/paths/own_fds.h"
#include "vfs/paths/partial.h"
#include "vfs/paths/placeholder.h"

#define CHUNK 65536
#define SECTOR 512
#define LOOKUP_MS 3000u
#define CALL_MS 700 /* for a voter to answer */
#define LOCKED_MS 5000
#define LOCKED_TRY_MS 20

/* ---- copying ---- */

/* A file to be copied. The database itself is read through SQLite's own VFS: to close a descriptor of it would drop the
 * locks that this process may have on it. */
struct source {
    const char *name;
    sqlite3_file *db; /* or NULL */
    int fd;
    sqlite3_int64 size;
};

static bool read_at(const struct source *in, uint8_t *buf, int n, sqlite3_int64 at)
{
    return in->db != NULL ? in->db->pMethods->xRead(in->db, buf, n, at) == SQLITE_OK
                          : pread(in->fd, buf, (size_t)n, at) == n;
}

/* What a disk does not give back any more is zeros then: a damaged page, or the end of what can be read of the log. */
static void read_by_sector(struct recovery *r, const struct source *in, uint8_t *buf, int n, sqlite3_int64 at)
{
    for (int i = 0; i < n; i += SECTOR) {
        int part = n - i < SECTOR ? n - i : SECTOR;

        if (!read_at(in, buf + i, part, at + i)) {
            memset(buf + i, 0, (size_t)part);
            r->unread++;
        }
    }
}

static int copy_to(struct recovery *r, const struct source *in, int out, const char *to, struct err *e)
{
    uint8_t *buf = malloc(CHUNK);
    int rv = buf != NULL ? DUST_OK : err_set(e, DUST_NOMEM, "out of memory");

    for (sqlite3_int64 at = 0; rv == DUST_OK && at < in->size; at += CHUNK) {
        int n = in->size - at < CHUNK ? (int)(in->size - at) : CHUNK;

        if (!read_at(in, buf, n, at)) {
            if (!r->force) {
                rv = err_set(e, DUST_IO,
                    "cannot read all of %s. If there is no other member to recover from, use " FORCED_RECOVERY
                    " to copy the readable parts",
                    in->name);
                break;
            }
            read_by_sector(r, in, buf, n, at);
        }
        errno = 0;
        if (write(out, buf, (size_t)n) != n) {
            rv = err_sys(e, errno != 0 ? errno : ENOSPC, "cannot write %s", to);
        }
    }
    if (rv == DUST_OK && fsync(out) != 0) {
        rv = err_sys(e, errno, "cannot flush %s", to);
    }
    free(buf);
    return rv;
}

static int copy_plain(struct recovery *r, const char *from, const char *to, bool needed, struct err *e)
{
    struct source in = {.name = from, .fd = fd_high(open(from, O_RDONLY | O_CLOEXEC))};
    struct stat st;
    int out, rv;

    if (in.fd < 0 || fstat(in.fd, &st) != 0) {
        rv = errno == ENOENT && !needed ? DUST_OK : err_sys(e, errno, "cannot read %s", from);
        fd_close(in.fd);
        return rv;
    }
    in.size = st.st_size;
    out = fd_high(open(to, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    rv = out < 0 ? err_sys(e, errno, "cannot create %s", to) : copy_to(r, &in, out, to, e);
    close(in.fd);
    fd_close(out);
    return rv;
}

/* As a reader: if a checkpoint was cut short, whoever opens the database would put back what is in its journal, and
 * remove it. */
static int hold(struct recovery *r, sqlite3_file *db, struct err *e)
{
    uint64_t until = clock_ms() + LOCKED_MS;
    int rc;

    while ((rc = db->pMethods->xLock(db, SQLITE_LOCK_SHARED)) == SQLITE_BUSY && clock_ms() < until) {
        poll(NULL, 0, LOCKED_TRY_MS);
    }
    return rc == SQLITE_BUSY ? err_set(e, DUST_BUSY, "another program is writing to %s; try again", r->src) : DUST_OK;
}

static int copy_journal(struct recovery *r, const char *name, struct err *e)
{
    char from[DATA_PATH_SIZE + 16], to[PATH_SIZE + 16];

    snprintf(from, sizeof from, "%s-journal", name);
    snprintf(to, sizeof to, "%s-journal", r->dest);
    return copy_plain(r, from, to, false, e);
}

/* … and its journal. */
static int copy_named(struct recovery *r, const char *name, struct err *e)
{
    sqlite3_vfs *base = r->lib->base;
    struct source in = {.name = r->src, .db = calloc(1, (size_t)base->szOsFile)};
    int flags = SQLITE_OPEN_READONLY | SQLITE_OPEN_MAIN_DB, out, rv;

    if (in.db == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    if (own_fds_open_file(base, name, in.db, flags, &flags) != SQLITE_OK ||
        in.db->pMethods->xFileSize(in.db, &in.size) != SQLITE_OK) {
        rv = err_set(e, DUST_IO, "cannot read %s", r->src);
    } else if ((rv = hold(r, in.db, e)) == DUST_OK) {
        out = fd_high(open(r->dest, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
        r->made_file = out >= 0;
        rv = out < 0 ? err_sys(e, errno, "cannot create %s", r->dest) : copy_to(r, &in, out, r->dest, e);
        fd_close(out);
        if (rv == DUST_OK) {
            rv = copy_journal(r, name, e);
        }
        in.db->pMethods->xUnlock(in.db, SQLITE_LOCK_NONE);
    }
    if (in.db->pMethods != NULL) {
        in.db->pMethods->xClose(in.db);
    }
    free(in.db);
    return rv;
}

static int copy_database(struct recovery *r, struct err *e)
{
    OFF_STACK(struct placeholder_hold, file, 1);
    int rv = placeholder_hold(r->src, file, e);

    if (rv == DUST_OK) {
        rv = copy_named(r, file->name, e);
        placeholder_release(file);
    }
    return rv;
}

int recovery_copy_log(struct recovery *r, struct err *e)
{
    /* Without the checksums all pages are taken as they are, and without the promise whatever of the log can be read.
     */
    static const char *const files[] = {DATA_MEMBER, "sums", "sums-next", "promise"};
    OFF_STACK(char, from, PATH_SIZE + 300);
    OFF_STACK(char, to, PATH_SIZE + 300);
    struct dirent *d;
    int rv = DUST_OK;
    DIR *dir;

    for (int i = 0; rv == DUST_OK && i < (r->force ? 1 : r->forgives_log ? 3 : 4); i++) {
        data_file(from, PATH_SIZE + 300, r->src, "%s", files[i]);
        data_file(to, PATH_SIZE + 300, r->dest, "%s", files[i]);
        rv = copy_plain(r, from, to, i == 0, e);
    }
    data_file(to, PATH_SIZE + 300, r->dest, DATA_LOG);
    if (rv == DUST_OK && mkdir(to, 0700) != 0) {
        rv = err_sys(e, errno, "cannot create %s", to);
    }
    data_file(from, PATH_SIZE + 300, r->src, DATA_LOG);
    dir = rv == DUST_OK ? opendir(from) : NULL;
    if (rv == DUST_OK && dir == NULL) {
        rv = err_sys(e, errno, "cannot read %s", from);
    }
    while (rv == DUST_OK && (errno = 0, d = readdir(dir)) != NULL) {
        if (d->d_name[0] != '.') {
            data_file(from, PATH_SIZE + 300, r->src, DATA_LOG "/%s", d->d_name);
            data_file(to, PATH_SIZE + 300, r->dest, DATA_LOG "/%s", d->d_name);
            rv = copy_plain(r, from, to, true, e);
        }
    }
    if (rv == DUST_OK && errno != 0) { /* not the end: a part of the log would be missing */
        rv = err_sys(e, errno, "cannot read %s-dust/raft", r->src);
    }
    if (dir != NULL) {
        closedir(dir);
    }
    return rv;
}

static int copy_sums(struct recovery *r, struct err *e)
{
    static const char *const files[] = {"sums", "sums-next"};
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < sizeof files / sizeof files[0]; i++) {
        rv = copy_plain(r, DATA_FILE(r->src, files[i]), DATA_FILE(r->dest, files[i]), false, e);
    }
    return rv;
}

static int copy_all(struct recovery *r, struct err *e)
{
    int rv = folder_make(r->dest, e);

    if (rv != DUST_OK) {
        return rv;
    }
    r->made_folder = true;
    if (r->is_missing) {
        r->made_file = true;
        return DUST_OK;
    }
    rv = copy_database(r, e);
    if (rv == DUST_OK && r->log != NULL) {
        return r->force ? DUST_OK : copy_sums(r, e);
    }
    return rv == DUST_OK && r->has_folder ? recovery_copy_log(r, e) : rv;
}

/* Copy while nobody can have the member open. */
static int copy_locked(struct recovery *r, struct err *e)
{
    struct hostlock lock;
    int rv;

    if (!r->has_folder) {
        return copy_all(r, e);
    }
    rv = registry_begin_copy(r->src, e);
    if (rv != DUST_OK) {
        return rv;
    }
    rv = hostlock_take_to_read(&lock, DATA_DIR(r->src), e);
    if (rv == DUST_OK) {
        rv = copy_all(r, e);
    }
    hostlock_close(&lock);
    registry_end_copy();
    return rv;
}

/* ---- the copy ---- */

/* Pages that were changed underneath are found out by their checksums. */
static int check_pages(struct recovery *r, struct err *e)
{
    struct head_info head;
    uint8_t *page = malloc(r->db->page_size);
    int rv = page != NULL ? DUST_OK : err_set(e, DUST_NOMEM, "out of memory");

    store_agreed(r->db->store, &head);
    for (uint32_t pgno = 1; rv == DUST_OK && pgno <= head.n_pages; pgno++) {
        int rc = database_read_base(r->db, page, r->db->page_size, (uint64_t)(pgno - 1) * r->db->page_size);

        if (rc == SQLITE_CORRUPT) {
            rv = err_set(e, DUST_CORRUPT,
                "page %u of %s is corrupt. If there is no other member to recover from, use " FORCED_RECOVERY
                " to copy the page as it is",
                pgno, r->src);
        } else if (rc != SQLITE_OK) {
            rv = err_set(e, DUST_IO, "cannot read page %u of %s", pgno, r->dest);
        }
    }
    free(page);
    return rv;
}

/* What the log has beyond app.db. If it cannot be read, there is still app.db. */
static int use_log(struct recovery *r, struct err *e)
{
    int rv = salvage_run(r->db, &r->self, false, &r->found, e);
    char why[ERR_TEXT_MAX];

    if (rv != DUST_CORRUPT && !(rv == DUST_IO && r->found.unreadable)) {
        return rv;
    }
    if (r->force) {
        r->log_lost = true;
        if (rv == DUST_CORRUPT && r->found.unreadable) {
            rv = salvage_run(r->db, &r->self, true, &r->found, e);
        }
        return rv == DUST_NOMEM ? rv : DUST_OK;
    }
    snprintf(why, sizeof why, "%s", e->text);
    return err_set(e, rv,
        "cannot replay the log. If there is no other member to recover from, use " FORCED_RECOVERY
        " to copy the database and the readable part of the log. Error in %s-dust: %s",
        r->src, why);
}

/* The same for one of several databases. The log is not read again for a file that has all of it. */
static int use_shared_log(struct recovery *r, const struct database_content *content, struct err *e)
{
    OFF_STACK(char, dir, PATH_SIZE + 16);
    struct label label = {.id = 0};
    int rv = database_sums_open(r->db, &content->id, content->n_pages, e);

    if (rv != DUST_OK || r->log->found.unreadable ||
        (r->listing != NULL && vid_equal(&content->id, &r->listing->head))) {
        return rv;
    }
    if (r->listing != NULL) {
        (void)label_load(data_dir(dir, PATH_SIZE + 16, r->src), &label, NULL);
        label.id = r->listing->id;
    }
    rv = salvage_database(r->log->db, r->db, r->listing != NULL ? &label : NULL, &r->self, r->forgives_log, &r->found, e);
    if (rv == DUST_OK && r->found.has_gap && r->found.head.n_pages != 0) {
        return DUST_OK; /* after a gap, the catalog does not know the database's newest version */
    }
    if (rv == DUST_OK && r->listing != NULL && !vid_equal(&r->found.head.id, &r->listing->head)) {
        rv = err_set(e, DUST_REPLACED, "it lacks transactions");
    }
    if (rv == DUST_REPLACED || (rv == DUST_CORRUPT && (!r->found.unreadable || r->log->found.has_gap))) {
        r->log_lost = true;
        return r->force && content->n_pages != 0
                   ? DUST_OK
                   : err_set(e, DUST_CORRUPT,
                         "%s is missing, or is not the file that the log goes on from. Recover it from another "
                         "member%s",
                         r->src, content->n_pages != 0 ? ", or use " FORCED_RECOVERY " to copy it as it is" : "");
    }
    return rv;
}

static int open_copy(struct recovery *r, struct err *e)
{
    struct database_options opt = {.timeout_ms = 1000, .turn_timeout_ms = 1000};
    struct database_content content;
    OFF_STACK(char, dir, PATH_SIZE + 16);
    int rv = DUST_OK;

    data_dir(dir, PATH_SIZE + 16, r->dest);
    if (r->has_folder && r->log == NULL) {
        rv = member_load(dir, &r->self, e);
    }
    if (rv == DUST_OK) {
        rv = database_new(&r->db, r->lib->base, r->dest, &opt, e);
    }
    if (rv == DUST_OK) {
        database_set_page_size(r->db, r->self.page_size); /* the header may name another one; 0: not known */
        rv = database_open_file(r->db, &content, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    if (content.n_pages == 0 && (!r->has_folder || r->self.page_size == 0)) {
        return err_set(e, DUST_CORRUPT, "%s is empty", r->src);
    }
    if (content.n_pages != 0 && !content.marked) {
        return err_set(e, DUST_MISUSE,
            r->has_folder ? "%s does not belong to the state directory next to it: it has no dust header marker"
                          : "%s is already a plain SQLite database",
            r->src);
    }
    database_set_page_size(r->db, content.n_pages != 0 ? content.page_size : r->self.page_size);
    if (r->listing != NULL && content.n_pages == 0) {
        content.id = catalog_seed(&r->self.cluster, r->listing->id);
    }
    rv = store_format(r->db->store, r->db->page_size, &content.id, 0, content.n_pages, e);
    if (rv == DUST_OK && r->log != NULL) {
        return use_shared_log(r, &content, e);
    }
    return rv == DUST_OK && r->has_folder ? use_log(r, e) : rv;
}

/* ---- is there a majority? ---- */

static bool answers_at(struct address a)
{
    struct sockaddr_in v4 = {.sin_family = AF_INET};
    struct sockaddr_in6 v6 = {.sin6_family = AF_INET6};
    struct pollfd p = {.events = POLLOUT};
    socklen_t len = sizeof(int);
    int error = 0, rv;

    p.fd = socket(a.is_v6 ? AF_INET6 : AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (p.fd < 0) {
        return false;
    }
    memcpy(&v4.sin_addr, a.ip, 4);
    memcpy(&v6.sin6_addr, a.ip, 16);
    v4.sin_port = v6.sin6_port = htons(a.port);
    rv = a.is_v6 ? connect(p.fd, (struct sockaddr *)&v6, sizeof v6) : connect(p.fd, (struct sockaddr *)&v4, sizeof v4);
    if (rv != 0 && errno == EINPROGRESS && poll(&p, 1, CALL_MS) == 1) {
        rv = getsockopt(p.fd, SOL_SOCKET, SO_ERROR, &error, &len) == 0 && error == 0 ? 0 : -1;
    }
    close(p.fd);
    return rv == 0;
}

static bool answers(const char *text)
{
    OFF_STACK(struct answer, resolved, 1);
    struct address a;
    bool found = false;

    if (address_parse(text, &a, NULL) == DUST_OK) {
        lookup_wait(&a, false, LOOKUP_MS, resolved);
    }
    for (unsigned i = 0; !found && i < resolved->n; i++) {
        found = answers_at(resolved->addresses[i]);
    }
    return found;
}

int recovery_check_majority(const struct recovery *r, struct err *e)
{
    unsigned up = r->found.is_voter;
    char who[320] = "";

    if (r->self.retired) {
        return DUST_OK; /* whoever listens belongs to the cluster that has replaced it */
    }
    for (unsigned i = 0; i < r->found.n_others; i++) {
        if (answers(r->found.others[i])) {
            size_t n = strlen(who);

            snprintf(who + n, sizeof who - n, "%s%s", n != 0 ? ", " : "", r->found.others[i]);
            up++;
        }
    }
    if (who[0] == '\0' || up <= r->found.voters / 2) {
        return DUST_OK;
    }
    return err_set(e, DUST_REFUSED,
        "the cluster is not lost: something is listening at %s, which with this member makes a majority of its %u "
        "voters. Open %s instead of recovering it. If the listeners are not members of this cluster, or have lost "
        "their data, use " FORCED_RECOVERY,
        who, r->found.voters, r->src);
}

/* ---- all of it ---- */

void recovery_undo(struct recovery *r, struct err *e)
{
    char journal[PATH_SIZE + 16];

    database_free(r->db);
    r->db = NULL;
    if (r->made_file) {
        unlink(r->dest);
        snprintf(journal, sizeof journal, "%s-journal", r->dest);
        unlink(journal);
    }
    if (r->made_folder) {
        folder_undo(r->dest, e);
        r->made_folder = false;
    }
}

static int full_name(struct sqlite_lib *lib, const char *given, char out[PATH_SIZE], struct err *e)
{
    if (given == NULL || *given == '\0' ||
        (lib->base->xFullPathname(lib->base, given, PATH_SIZE, out) & 0xff) != SQLITE_OK) { /* or SQLITE_OK_SYMLINK */
        return err_set(e, DUST_MISUSE, "dust_recover(src, dest): expected two file names");
    }
    return DUST_OK;
}

static int check_names(struct recovery *r, struct err *e)
{
    struct stat st;

    if (placeholder_stat(r->src, &st) != 0) {
        return err_set(e, DUST_NOTFOUND, "%s does not exist", r->src);
    }
    r->has_folder = registry_is_member_path(r->src) && !label_exists(r->src);
    return DUST_OK;
}

/* The cluster that begins on the result may retire the old one, unless the source is known to be outdated. */
static struct vid origin_of(const struct recovery *r)
{
    const struct salvage *log = r->log != NULL ? &r->log->found : &r->found;

    if (r->self.refused && !r->self.superseded) {
        return r->self.cluster; /* a clone, or a retired member */
    }
    return origin_of_recovery(&r->self.cluster, log->last_index, log->last_term);
}

/* Gives the result the rights of its original. Another user's copy stays private to him. */
static void give_rights(const char *original, const char *dest)
{
    struct stat st;

    if (stat(original, &st) == 0 && (geteuid() == 0 || st.st_uid == geteuid())) {
        file_rights_copy(original, dest, S_IRUSR | S_IWUSR);
    }
}

int recovery_run_one(struct recovery *r, struct err *e)
{
    int rv = r->log != NULL ? copy_all(r, e) : copy_locked(r, e);

    if (rv == DUST_OK) {
        rv = open_copy(r, e);
    }
    if (rv == DUST_OK && r->has_folder && r->checks_majority && r->log == NULL) {
        rv = recovery_check_majority(r, e);
    }
    if (rv == DUST_OK) {
        rv = database_checkpoint(r->db, NULL, e);
    }
    if (rv == DUST_OK) {
        rv = check_pages(r, e);
    }
    if (rv == DUST_OK) {
        store_agreed(r->db->store, &r->found.head);
        rv = database_end(r->db, e);
    }
    if (rv == DUST_OK && r->has_folder && (r->listing == NULL || r->part_name != NULL)) {
        struct vid origin = origin_of(r);

        rv = new_cluster_record_origin(r->lib->base, r->dest, &origin, r->part_name, e);
    }
    if (rv == DUST_OK) {
        give_rights(placeholder_name(r->src, (char[DATA_PATH_SIZE]){0}), r->dest);
        r->made_file = false;
        database_free(r->db);
        r->db = NULL;
        rv = r->made_folder ? folder_remove(r->dest, e) : DUST_OK;
        r->made_folder = false;
    }
    recovery_undo(r, e);
    return rv;
}

/* Applies the log to r->dest, a copy of the base. That may have the marks of a later cluster, which has imported it. */
static int redo_onto_dest(struct recovery *r, struct file_facts *base, struct err *e)
{
    int fd = fd_high(open(r->dest, O_RDWR | O_NOFOLLOW | O_CLOEXEC)), rv;

    if (base->kind == FILE_MARKED) {
        mark_clear(base->header);
    }
    if (fd >= 0 && fd_write_all(fd, base->header, sizeof base->header, 0)) {
        rv = salvage_onto_copy(r->log->db, &r->log->self, r->listing, fd, &r->found, e);
    } else {
        rv = err_sys(e, errno, "cannot write %s", r->dest);
    }
    fd_close(fd);
    return rv;
}

int recovery_run_from_base(struct recovery *r, struct file_facts *base, struct err *e)
{
    bool is_database = base->kind == FILE_PLAIN || base->kind == FILE_MARKED;
    int rv;

    if (!is_database || header_page_size(base->header) != r->listing->page_size) {
        return err_set(e, DUST_MISUSE, "%s is no copy of that database, which has pages of %u bytes. Use another",
            r->src, r->listing->page_size);
    }
    rv = copy_plain(r, r->src, r->dest, true, e);
    if (rv == DUST_OK) {
        rv = redo_onto_dest(r, base, e);
    }
    if (rv != DUST_OK) {
        unlink(r->dest);
        return rv;
    }
    give_rights(r->src, r->dest);
    return DUST_OK;
}

/* Makes r->dest from a member, a directory or a copy. */
static int recover_any(struct recovery *r, char said[ERR_TEXT_MAX], struct err *e)
{
    char hex[VID_HEX_SIZE], unread[80] = "";
    int rv;

    if (file_is_directory(r->src) || label_exists(r->src)) {
        rv = recover_several(r, said, e);

        /* Without its member, a file is a copy. */
        if (rv != DUST_NOTFOUND || file_is_directory(r->src)) {
            return rv;
        }
    }
    rv = check_names(r, e);
    rv = rv == DUST_OK ? recovery_run_one(r, e) : rv;
    if (rv == DUST_OK) {
        if (r->unread != 0) {
            snprintf(unread, sizeof unread, ", with zeros in place of %u unreadable sectors", r->unread);
        }
        snprintf(said, ERR_TEXT_MAX,
            "%.150s is a plain database%s: version %s, %u pages; the log %s entry %llu of term %llu, %llu transactions "
            "after the last checkpoint. To create a new cluster from it, use `dust serve --bind` or dust_start",
            r->name, unread, vid_hex(&r->found.head.id, hex), r->found.head.n_pages,
            r->log_lost ? "could not be read completely; the readable part ended at" : "ended at",
            (unsigned long long)r->found.last_index, (unsigned long long)r->found.last_term,
            (unsigned long long)r->found.entries);
        if (r->found.n_added != r->found.n_file_stores) {
            snprintf(said, ERR_TEXT_MAX,
                "%.150s is a plain database, at version %s. The member has %u more databases, which were NOT "
                "recovered: "
                "give its directory as the source to get all of them",
                r->name, hex, r->found.n_added - r->found.n_file_stores);
        }
        text_mend(said);
    }
    return rv;
}

static int recover_and_publish(struct recovery *r, char said[ERR_TEXT_MAX], struct err *e)
{
    OFF_STACK(struct partial, partial, 1);
    int rv = partial_begin(partial, r->name, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = path_check(partial->result, e);
    if (rv == DUST_OK) {
        snprintf(r->dest, sizeof r->dest, "%.*s", PATH_SIZE - 1, partial->result);
        rv = recover_any(r, said, e);
    }

    /* A directory is kept even if some of its databases have failed. The error says so. */
    if (rv == DUST_OK || file_is_directory(r->dest)) {
        int published = partial_publish(partial, r->name, e);

        rv = published != DUST_OK ? published : rv;
    }
    partial_end(partial);
    return rv == DUST_OK ? folder_flush_parent(r->name, e) : rv;
}

int recover_run(struct sqlite_lib *lib, const char *src, const char *dest, enum recover_mode mode,
    char said[ERR_TEXT_MAX], struct err *e)
{
    struct recovery *r = calloc(1, sizeof *r);
    int rv;

    if (r == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    r->lib = lib;
    r->force = mode == RECOVER_FORCED;
    r->checks_majority = mode == RECOVER_LOST;
    r->forgives_log = mode != RECOVER_LOST;
    rv = full_name(lib, src, r->src, e);
    if (rv == DUST_OK) {
        rv = full_name(lib, dest, r->name, e);
    }
    if (rv == DUST_OK) {
        rv = folder_check_new(r->name, e);
    }
    if (rv == DUST_OK) {
        rv = recover_and_publish(r, said, e);
    }
    free(r);
    return rv;
}
