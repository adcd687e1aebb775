/* A view's part in a transaction on several attached databases.
 *
 * The log has no entry for two databases, so they commit one after the other where vfs/file/joint.h allows that. Any other transaction
 * that changes two is refused before either commits. Its calls look like those of two connections, so the program's memory has to tell (view_check_attached).
 *
 * With plain files beside one replicated database, SQLite may use a super-journal. It names that at the end of each journal,
 * writes and flushes each database, and commits all by deleting it. So that is where the view commits too:
 *
 *   none ──the journal names it──▶ named ──the writer deletes it: commit──▶ named ──the journal ends──▶ none
 *   named ──it is opened, as for a rollback──▶ none, and the transaction is dropped
 *
 * Invariant: while a super-journal is named, a flush does not commit.
 *
 * Failure cases
 *   - A plain file fails, or the program dies before the delete: no part commits.
 *   - The program dies during the commit: the view deletes the super-journal itself, so all parts stay.
 *   - The commit fails: so does the delete, and SQLite rolls the plain files back. That also happens if the outcome is unknown,
 *     or if `dust run` dies, and the replicated part may then commit alone.
 *   - The program's memory is not understood: two replicated databases are refused only if there is a super-journal. Without one,
 *     SQLite itself commits them one by one. */
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/run/view/view_impl.h"
#include "vfs/format/mark.h"

bool view_has_super_journal(const struct view *v)
{
    return v->super_journal.is_named;
}

static bool names(const struct view *v, const char *name)
{
    return v->super_journal.is_named && strcmp(v->super_journal.name, name) == 0;
}

enum view_part view_part_in(struct view *v, const char *name)
{
    enum view_part part = VIEW_PART_NONE;

    pthread_mutex_lock(&v->mutex);
    if (names(v, name)) {
        /* BEGIN IMMEDIATE gives an empty database its first page, which does not count as a change. */
        bool is_blank = v->facts.size == 0 && header_n_pages(v->txn.header) == 1;

        if (is_blank || v->state != VIEW_WRITING) {
            part = VIEW_PART_EMPTY;
        } else {
            part = v->txn.may_split ? VIEW_PART_SEPARABLE : VIEW_PART_CHANGES;
        }
    }
    view_unlock(v);
    return part;
}

int view_refuse_part(struct view *v)
{
    int error;

    pthread_mutex_lock(&v->mutex);
    error = view_refuse_several(v);
    view_unlock(v);
    return error;
}

/* Commits this view's part of a transaction with a super-journal, when the writer deletes that. */
int view_commit_part(struct view *v, const struct caller *c, const char *name, const char *to_delete)
{
    int error;

    pthread_mutex_lock(&v->mutex);
    if (view_is_repeated(v, c)) {
        error = v->answered.error;
    } else if (!names(v, name) || !(rollback_mode_is_writing(v, c) || v->super_journal.is_unchanged)) {
        error = EIO;
    } else {
        error = rollback_mode_finish(v, c);

        /* The deletion commits the plain files. It is made under the mutex, before a reader can see this part. */
        if (error == 0 && to_delete != NULL && unlink(to_delete) != 0) {
            error = errno;
        }
        view_keep_answer(v, c, error);
    }
    view_unlock(v);
    return error;
}

/* SQLite cannot find the view's journal by its name, so it deletes the super-journal too early. If the journal still named
 * that, SQLite would take this part for committed, and keep its pages in the cache. */
void view_abort_part(struct view *v, const char *name)
{
    pthread_mutex_lock(&v->mutex);
    if (names(v, name) && v->state != VIEW_COMMITTING) {
        (void)!ftruncate(v->fds[VIEW_JOURNAL], (off_t)v->super_journal.magic_at);
        v->super_journal.is_named = false;
        rollback_mode_abort(v);
    }
    view_unlock(v);
}
