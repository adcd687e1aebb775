/* The view with a rollback journal: for a new database, as with a plain file, and for a program that asks for one.
 *
 * The copy is the only version, and moves when no connection holds SHARED. A writer whose version is out of date gets
 * SQLITE_BUSY for RESERVED, lets go of it and tries again. Writes go into the copy and into the member's transaction. If that
 * does not commit, the view puts the old pages back itself. The journal is a private file that only the program reads.
 *
 * After its last write SQLite flushes the file, or ends the journal, or only lowers its lock, depending on its settings. The
 * first of these commits, and SQLite reports the failure of each. With a super-journal, see attached.c. A rollback makes the
 * same calls. So a transaction is dropped without an error only if the copy has the old bytes again, and is otherwise
 * committed or fails. Outside a transaction, a write begins one unless the version that is shown has its bytes already.
 *
 * A transaction that leaves WAL mode is no different. But the member's file has no journal mode, so it has nothing to commit
 * if it changes nothing else. A note in the data directory keeps the mode for the next view. */
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/run/view/pager_probe.h"
#include "tools/dust/run/view/view_impl.h"
#include "tools/dust/run/view/written.h"
#include "vfs/format/mark.h"
#include "vfs/paths/plain_notes.h"
#include "vfs/util/byte_lock.h"

#define HIDDEN_END(cause)                                                                                              \
    "a write was refused, because dust cannot see a commit with " cause ", synchronous=OFF and a journal_mode of "     \
    "MEMORY or OFF. Configure the program to change one of the three"

/* ---- the mode ---- */

/* Sets the header's form, and keeps the note of the journal mode in the data directory in step with it. */
static void set_form(struct view *v, struct header_form form)
{
    view_set_form(v, form);
    if (form.is_wal || !v->is_mode_noted) {
        plain_notes_set_rollback_mode(v->path, !form.is_wal);
    }
    v->is_mode_noted = !form.is_wal;
}

/* The change counter means nothing in WAL mode, so it goes on from the one that the program writes. */
int rollback_mode_enter(struct view *v, const uint8_t *header)
{
    uint32_t counter_offset =
        header != NULL ? header_change_counter(header) - v->facts.counter : v->form.counter_offset;
    int error = v->state < VIEW_ACQUIRING && view_is_locked_exclusively(v) ? copy_update(&v->copy) : EIO;

    if (error == 0) {
        error = copy_mark(&v->copy, 0, HEADER_BYTES, false);
    }
    if (error != 0) {
        return error;
    }
    v->is_exclusive = false;
    set_form(v, (struct header_form){.counter_offset = counter_offset});
    return copy_update(&v->copy);
}

/* ---- the commits of others ---- */

struct changes {
    struct block_set sectors;
    bool is_incomplete;
};

#define SECTOR_BYTES 4096U

static void note_change(void *ctx, uint64_t offset, uint64_t length)
{
    struct changes *c = ctx;

    if (!block_set_add(&c->sectors, offset / SECTOR_BYTES, (offset + length + SECTOR_BYTES - 1) / SECTOR_BYTES)) {
        c->is_incomplete = true;
    }
}

/* Marks every block of the copy in which `newest` differs. Space comes first, so that a full disk leaves the old
 * version readable. */
static int mark_changes(struct view *v, struct dfile *newest, uint64_t size)
{
    struct changes c = {.is_incomplete = false};
    int error;

    if (size > v->facts.size &&
        fallocate(v->copy.fd, FALLOC_FL_KEEP_SIZE, (off_t)v->facts.size, (off_t)(size - v->facts.size)) != 0 &&
        errno == ENOSPC) {
        return ENOSPC;
    }
    copy_compare(&v->copy, newest, size, note_change, &c);
    error = c.is_incomplete ? ENOMEM : 0;
    for (uint64_t i = 0; i < UINT64_MAX && error == 0; i = block_set_next(&c.sectors, i + 1, UINT64_MAX)) {
        error = copy_mark(&v->copy, i * SECTOR_BYTES, SECTOR_BYTES, false);
    }
    block_set_free(&c.sectors);
    return error;
}

static bool update_copy(struct view *v, int error)
{
    struct err e;

    if (error == 0) {
        error = copy_update(&v->copy);
    }
    if (error != 0) {
        err_sys(&e, error, "cannot bring the program's copy of the database up to date");
        view_complain(v, 0, e.text);
    }
    return error == 0;
}

/* Shows a newer version by writing its changes into the copy, which is possible only while no connection holds a lock.
 * It also serves for a change into or out of WAL mode, and for a new page size there. A new database that gets its
 * content from elsewhere goes into WAL mode, like any that the view has not seen. If the update fails half-way, the
 * mode's settle function keeps readers out until it succeeds. */
bool rollback_mode_show(struct view *v, struct dfile *newest, struct version_facts facts)
{
    bool is_wal = facts.size != 0 && (v->form.is_wal || (v->facts.size == 0 && !v->is_mode_noted));
    int error;

    /* This is SQLite's EXCLUSIVE lock, which keeps readers out while the copy changes. */
    if (!byte_lock(v->fds[VIEW_DATABASE], F_WRLCK, LOCK_BYTE_SHARED, LOCK_BYTES_SHARED)) {
        return false;
    }
    error = mark_changes(v, newest, facts.size);
    if (error == 0) {
        view_set_shown(v, newest, facts);
        view_set_form(v, (struct header_form){is_wal, v->form.counter_offset});
    }

    /* If the update fails, `is_exclusive` stays set, which makes wal_mode_settle repeat it before anybody reads. */
    if (error == 0 && is_wal) {
        wal_reset(v);
        v->is_exclusive = true;
    }
    if (update_copy(v, error)) {
        v->is_exclusive = false;
    }
    byte_lock(v->fds[VIEW_DATABASE], F_UNLCK, LOCK_BYTE_SHARED, LOCK_BYTES_SHARED);
    return error == 0;
}

/* ---- the end of a transaction ---- */

/* Returns whether a connection of the program holds one of SQLite's write locks. A connection that comes from WAL mode
 * has EXCLUSIVE without RESERVED. */
static bool is_reserved(const struct view *v)
{
    return byte_lock_conflicts(v->fds[VIEW_DATABASE], F_RDLCK, LOCK_BYTE_RESERVED, 1 + LOCK_BYTES_SHARED);
}

/* Ends the transaction without a commit, and puts the old pages back into the copy. Returns `error`. */
static int drop_transaction(struct view *v, int error)
{
    view_end(v, false);
    v->is_undoing = error != 0;
    if (copy_is_stale(&v->copy)) {
        update_copy(v, 0);
    }
    return error;
}

void rollback_mode_abort(struct view *v)
{
    if (v->state == VIEW_WRITING) {
        drop_transaction(v, EIO);
    }
}

void rollback_mode_note_journal(struct view *v, size_t n, uint64_t offset)
{
    uint8_t last[NAME_MAX + 1 + SUPER_TRAILER_BYTES];
    uint64_t end = offset + n;
    size_t length = end < sizeof last ? (size_t)end : sizeof last;

    /* SQLite writes the magic number last, and by itself, after the name of a super-journal. */
    if (n != JOURNAL_MAGIC_BYTES ||
        pread(v->fds[VIEW_JOURNAL], last, length, (off_t)(end - length)) != (ssize_t)length) {
        return;
    }
    if (written_names_super_journal(last, length, v->super_journal.name)) {
        v->super_journal.magic_at = offset;
        v->super_journal.is_named = true;
        v->super_journal.is_unchanged = false;
    }
}

void rollback_mode_forget_journal(struct view *v)
{
    v->has_journal = false;
    v->super_journal.is_named = false;
}

/* A writer that has written has had its lock, however new the grant is. So if that lock is gone, so is the writer. */
bool rollback_mode_settle(struct view *v)
{
    if (v->state == VIEW_WRITING && (view_grant_is_old(v) || v->txn.has_written) && !is_reserved(v)) {
        v->has_unused_grant = !v->txn.has_written;
        drop_transaction(v, 0);
    }
    if ((v->has_journal || v->answered.call.thread != 0) && !is_reserved(v)) {
        rollback_mode_forget_journal(v);
        v->answered.call.thread = 0;
    }
    return v->state >= VIEW_WRITING || !copy_is_stale(&v->copy) || update_copy(v, 0);
}

static bool is_writers(const struct view *v, const struct caller *c)
{
    return c->thread == v->txn.thread || (v->txn.process != 0 && caller_process(c) == v->txn.process);
}

bool rollback_mode_is_writing(const struct view *v, const struct caller *c)
{
    return v->state == VIEW_WRITING && is_writers(v, c);
}

static bool has_shown_counter(const struct view *v, const uint8_t *header)
{
    return header_change_counter(header) == v->facts.counter + v->form.counter_offset;
}

/* Checks that the header's number of pages fits the copy's length. SQLite has given the file its full size by now. */
static int check_size(struct view *v, struct version_facts facts)
{
    struct stat st;

    if (fstat(v->copy.fd, &st) != 0) {
        return errno;
    }
    return view_refuse_if(
        v, written_check_size((uint32_t)(facts.size / facts.page_size), facts.page_size, (uint64_t)st.st_size));
}

/* Commits the program's transaction in the cluster, and makes it the version that is shown. After a failure the copy
 * has the old pages again. */
static int commit(struct view *v, const struct caller *c)
{
    const uint8_t *header = v->txn.header;
    struct version_facts facts = v->facts;
    struct header_form form = v->form;
    int error;

    /* The member's counter advances with every commit. The offset keeps the program's at the value that it has written,
     * or unchanged if it wrote no header. */
    facts.counter = v->txn.parent_counter + 1;
    form.counter_offset--;
    if (v->txn.has_header) {
        facts.page_size = header_page_size(header);
        facts.size = (uint64_t)header_n_pages(header) * facts.page_size;
        form = (struct header_form){header[AT_READ_VERSION] == 2, header_change_counter(header) - facts.counter};
    }
    if (facts.size == 0 && !v->txn.has_header) {
        return drop_transaction(v, 0); /* the first transaction was rolled back */
    }
    error = check_size(v, facts);
    if (error == 0) {
        view_set_state(v, VIEW_COMMITTING);
        error = view_commit(v, (uint32_t)(facts.size / facts.page_size));
    }
    if (error != 0) {
        return view_keep_answer(v, c, drop_transaction(v, error));
    }

    /* The copy has the new pages already, so it only has to take them as current. */
    set_form(v, form);
    view_set_shown(v, v->writer, facts);
    copy_accept(&v->copy);
    view_end(v, false);
    if (form.is_wal) {
        wal_reset(v);
    }
    return 0;
}

/* Ends a transaction that SQLite has committed or rolled back. `is_whole`: it cannot have left a part in the file.
 *
 * A connection that has kept its lock from the last transaction has no grant, and does not advance the change counter. What
 * it leaves in the file is committed in any case: after a rollback that changes nothing. */
static int finish(struct view *v, const struct caller *c, bool is_whole)
{
    bool has_new_counter = v->txn.has_header && !has_shown_counter(v, v->txn.header);

    if (v->txn.has_written && (has_new_counter || (v->txn.was_resumed && is_whole))) {
        return commit(v, c);
    }
    if (!v->txn.has_written || copy_has_source_pages(&v->copy, v->facts.page_size, v->frame)) {
        return drop_transaction(v, 0);
    }
    view_complain(v, EIO,
        "a transaction was undone, because dust cannot tell whether it has ended in a commit or a rollback. Configure "
        "the program to use a journal_mode other than OFF");
    return view_keep_answer(v, c, drop_transaction(v, EIO));
}

int rollback_mode_finish(struct view *v, const struct caller *c)
{
    return rollback_mode_is_writing(v, c) ? finish(v, c, true) : 0;
}

/* ---- locks ---- */

/* Takes the cluster's write lock for SQLite's RESERVED lock. EAGAIN makes SQLite report SQLITE_BUSY. */
static int begin_writing(struct view *v, const struct caller *c)
{
    int error = is_reserved(v) ? EAGAIN : view_begin(v, c);

    /* The program has read an older version, and the copy cannot move while it holds SHARED. Keep the cluster's lock
     * for one more attempt, so that no other member commits in between. */
    if (error == 0 && v->facts.counter != v->txn.parent_counter) {
        view_end(v, !v->txn.was_kept);
        view_note_stale_writer(v, c);
        error = EAGAIN;
    }
    if (error == EAGAIN) {
        view_note_refused_writer(v, c);
    }
    if (error == 0) {
        rollback_mode_forget_journal(v);
        v->is_undoing = false;
        (void)!ftruncate(v->fds[VIEW_JOURNAL], 0);
    }
    return error;
}

/* Returns whether the caller is the writer whose transaction has just ended. SQLite lowers its lock after the commit,
 * and would report a refusal as the failure of that commit. */
static bool is_ending_transaction(const struct view *v, const struct caller *c)
{
    bool is_last_writer = v->txn.has_written && (int)c->args[0] == v->txn.fd && is_writers(v, c);

    return is_last_writer && !v->is_undoing && view_is_locked_exclusively(v);
}

/* Prepares for SQLite's SHARED lock, which is a reader's first, or the one to which a writer returns. */
static int lock_shared(struct view *v, const struct caller *c)
{
    if (view_is_repeated(v, c)) {
        return v->answered.error;
    }

    /* No flush and no end of a journal has ended this transaction, so the writer's return to SHARED does. Other readers
     * have to wait. */
    if (v->state == VIEW_WRITING && v->txn.has_written) {
        if ((int)c->args[0] != v->txn.fd || !is_writers(v, c)) {
            return EAGAIN;
        }
        return finish(v, c, !v->txn.cannot_roll_back);
    }
    view_move(v, false);
    view_keep_quiet(v);
    if (v->is_cut_off) {
        return is_ending_transaction(v, c) ? 0 : view_refuse_cut_off(v);
    }
    return v->state == VIEW_COMMITTING || copy_is_stale(&v->copy) ? EAGAIN : 0;
}

static int lock_to_read(struct view *v, const struct caller *c, const struct flock *lock)
{
    if (lock->l_start == LOCK_BYTE_SHARED) {
        return lock_shared(v, c);
    }
    if (lock->l_start == LOCK_BYTE_PENDING) {
        early_lock_take(v, c);
    }
    return 0;
}

/* Prepares for a write lock on the database's file. Only RESERVED begins a transaction in the cluster. */
static int lock_to_write(struct view *v, const struct caller *c, const struct flock *lock)
{
    if (v->is_cut_off) {
        return view_refuse_cut_off(v);
    }
    if (lock->l_start == LOCK_BYTE_RESERVED) {
        bool is_renewed = view_renew_grant(v, c);

        if (is_renewed) {
            return 0;
        }
        return begin_writing(v, c);
    }
    if (lock->l_start == LOCK_BYTE_SHARED && v->state == VIEW_IDLE) {
        return lock_shared(v, c); /* the VFS unix-excl takes only this lock */
    }
    return 0;
}

static bool releases_writers_lock(const struct view *v, const struct caller *c, const struct flock *lock)
{
    if (v->state != VIEW_WRITING || !lock_covers(lock, LOCK_BYTE_RESERVED)) {
        return false;
    }
    if (lock->l_len == 2) { /* only a writer releases just PENDING and RESERVED */
        return true;
    }
    return (int)c->args[0] == v->txn.fd && is_writers(v, c);
}

static void unlock(struct view *v, const struct caller *c, const struct flock *lock)
{
    if (lock_covers(lock, LOCK_BYTE_SHARED)) {
        early_lock_release(v, c);
        view_note_unlock(v, c);
    }
    if (releases_writers_lock(v, c, lock)) {
        drop_transaction(v, 0);
    }
}

/* Prepares for a lock or an unlock on the database's file, where transactions begin and end with a rollback journal. */
int rollback_mode_lock(struct view *v, const struct caller *c, const struct flock *lock)
{
    bool is_settled = rollback_mode_settle(v);

    if (lock->l_type == F_UNLCK) {
        unlock(v, c, lock);
        return 0;
    }

    /* The copy could not be brought up to date, so nobody may begin to use it. An unlock is allowed all the same. */
    if (!is_settled) {
        return EAGAIN;
    }
    if (lock->l_type == F_RDLCK) {
        return lock_to_read(v, c, lock);
    }
    if (lock->l_type == F_WRLCK) {
        return lock_to_write(v, c, lock);
    }
    return 0;
}

/* ---- writes ---- */

/* Returns whether a write outside a transaction leaves the file as it is. That is so for SQLite's rollback after a failure,
 * because the view has put the old pages back itself, and for a first page that only leaves WAL mode. */
static bool changes_nothing(struct view *v, const uint8_t *bytes, size_t n, uint64_t offset)
{
    bool may_repeat = offset == 0 ? n >= HEADER_BYTES && has_shown_counter(v, bytes) : v->is_undoing;

    return may_repeat && copy_source_has(&v->copy, bytes, n, offset);
}

/* Returns why the view would not see the end of this transaction, or NULL if it will. A writer without a journal file
 * and without flushes commits by lowering its lock, so it has to do that, and heed the result. */
static const char *why_end_is_hidden(const struct view *v, const struct pager *pager)
{
    if (pager->flushes) {
        return NULL;
    }
    if (pager->is_exclusive) {
        return HIDDEN_END("PRAGMA locking_mode=EXCLUSIVE");
    }
    if (!byte_lock_conflicts(v->fds[VIEW_DATABASE], F_RDLCK, LOCK_BYTE_RESERVED, 1)) {
        return HIDDEN_END("a VFS that keeps its lock (such as unix-excl)");
    }
    return pager_probe_transaction(pager, false).has_super_journal
               ? HIDDEN_END("two attached databases that have journals")
               : NULL;
}

/* Refuses a write without a journal file unless a later call is sure to show the commit. The buffer of a rollback's
 * write leads nowhere, so only the first write has to tell. */
static int check_end_is_seen(struct view *v, const struct caller *c, size_t n, uint64_t offset)
{
    struct pager pager;

    if (pager_probe(&pager, c, n, offset / n + 1)) {
        v->txn.cannot_roll_back = !pager.has_journal;
        return view_refuse_if(v, why_end_is_hidden(v, &pager));
    }
    if (v->txn.has_written) {
        return 0;
    }
    return view_complain(v, EIO,
        "a write was refused, because dust cannot be sure to see a commit of this build of SQLite without a journal "
        "file. Configure the program to use a journal_mode other than MEMORY and OFF, and no encryption");
}

/* Checks a page that the program writes, and at the start of a commit also the transaction as a whole. The writes of a
 * commit begin with the first page, except with locking_mode=EXCLUSIVE. */
static int check_write(struct view *v, const struct caller *c, const uint8_t *bytes, size_t n, uint64_t offset)
{
    bool may_begin_commit = !v->txn.has_written || offset == 0 || v->txn.was_resumed;
    int error = view_refuse_if(v, written_check_page(bytes, n, offset));

    if (error == 0 && may_begin_commit && !v->has_journal) {
        error = check_end_is_seen(v, c, n, offset);
    }
    if (error == 0 && may_begin_commit) {
        error = view_check_attached(v, c, n, offset / n + 1);
    }
    return error;
}

/* A connection that takes no locks must not write into the transaction of one that does. */
static bool is_intruder(const struct view *v, const struct caller *c)
{
    return (int)c->args[0] != v->txn.fd || (!v->txn.has_written && !view_is_locked_exclusively(v));
}

/* Begins a transaction for a writer that holds SQLite's lock but not the cluster's (view.h). */
static int begin_without_grant(struct view *v, const struct caller *c)
{
    if (v->state > VIEW_WRITING || !is_reserved(v)) {
        return view_refuse_unlocked_write(v);
    }
    return copy_is_stale(&v->copy) ? EIO : view_resume(v, c);
}

/* Takes a page that the program writes to the database into the cluster's transaction, and begins one if the writer has
 * none. */
int rollback_mode_write(struct view *v, const struct caller *c, const uint8_t *bytes, size_t n, uint64_t offset)
{
    bool is_unchanged;
    struct err e;
    int error;

    is_unchanged = v->state != VIEW_WRITING && changes_nothing(v, bytes, n, offset);
    v->super_journal.is_unchanged = is_unchanged && !v->is_undoing;
    if (is_unchanged) {
        return 0;
    }
    if (v->state != VIEW_WRITING) {
        error = begin_without_grant(v, c);
        if (error != 0) {
            v->is_undoing = true;
            return error;
        }
    }
    if (is_intruder(v, c)) {
        return view_refuse_unlocked_write(v);
    }

    /* The page goes both into the copy, from which the program reads it back, and into the member's transaction. */
    error = check_write(v, c, bytes, n, offset);
    if (error == 0) {
        error = copy_write(&v->copy, bytes, n, offset);
    }
    if (error == 0 && member_api->write(v->writer, bytes, n, offset, &e) != DUST_OK) {
        error = view_fail(v, &e);
    }
    if (error != 0) {
        drop_transaction(v, error);
        return v->txn.has_written ? view_keep_answer(v, c, error) : error;
    }

    /* The commit takes the new size, the counter and the journal mode from the header. */
    if (offset == 0 && n >= HEADER_BYTES) {
        memcpy(v->txn.header, bytes, HEADER_BYTES);
        v->txn.has_header = true;
    }
    v->txn.process = v->txn.has_written ? v->txn.process : caller_process(c);
    v->txn.thread = c->thread;
    v->txn.fd = (int)c->args[0];
    v->txn.has_written = true;
    v->is_undoing = false;
    return 0;
}

/* Before the first write the program only allocates space, and after a commit the copy has its size already. If another
 * database fails then, SQLite undoes that commit from its journal, and the first page that it writes next has the size. */
int rollback_mode_truncate(struct view *v, uint64_t size)
{
    if (v->state != VIEW_WRITING || !v->txn.has_written) {
        return size >= v->facts.size || (v->has_journal && size != 0) ? 0 : view_refuse_stray_write(v);
    }
    if (size == 0) {
        v->txn.has_header = false; /* the rollback of a first transaction has no old page to put back */
    }
    return copy_truncate(&v->copy, size);
}
