#include "tools/dust/run/view/super_journal.h"

#include <errno.h>
#include <fnmatch.h>

#include "tools/dust/run/database_file/sqlite_opens.h"
#include "tools/dust/run/view/rights.h"
#include "vfs/paths/patterns.h"

#define VIEWS_MAX 1024U /* that are in the middle of such a commit at once */
#define HEX "[0-9A-F]"
#define SUPER_JOURNAL_PATTERN "*-mj" HEX HEX HEX HEX HEX HEX "9" HEX HEX

/* The views that have named any super-journal. There is rarely one, so most calls need not be looked at. */
struct waiting {
    struct view_entry *views[VIEWS_MAX];
    size_t n;
};

static bool find_waiting(struct view_table *list, struct waiting *w)
{
    w->n = view_table_select(list, view_has_super_journal, w->views, VIEWS_MAX);
    return w->n != 0;
}

static void put_all(const struct waiting *w)
{
    for (size_t i = 0; i < w->n; i++) {
        view_table_put(w->views[i]);
    }
}

bool super_journal_note_open(struct view_table *list, const char *path, int flags)
{
    struct waiting w;

    if ((flags & NOT_SQLITE_FLAGS) != 0 || path[0] != '/' || fnmatch(SUPER_JOURNAL_PATTERN, path, 0) != 0) {
        return false;
    }
    find_waiting(list, &w);
    for (size_t i = 0; i < w.n; i++) {
        view_abort_part(w.views[i]->view, patterns_file_name(path));
    }
    put_all(&w);
    return true;
}

/* Commits every view's part of the transaction that this super-journal belongs to, and deletes it. Returns an answer.
 * The parts that have changes commit last, so that a failure of another leaves nothing behind. */
static int64_t commit_parts(const struct waiting *w, const struct caller *c, int dirfd, char path[PATH_MAX])
{
    struct view *parts[VIEWS_MAX];
    size_t n = 0, n_atomic = 0;
    int error = 0;

    for (enum view_part kind = VIEW_PART_EMPTY; kind <= VIEW_PART_CHANGES; kind++) {
        for (size_t i = 0; i < w->n && n < VIEWS_MAX; i++) {
            if (view_part_in(w->views[i]->view, patterns_file_name(path)) == kind) {
                parts[n++] = w->views[i]->view;
                n_atomic += kind == VIEW_PART_CHANGES;
            }
        }
    }
    if (n_atomic > 1) {
        return -view_refuse_part(parts[n - 1]);
    }
    if (n == 0) {
        return ANSWER_PASS;
    }

    /* This process deletes the file for the caller, so the caller has to be allowed to. */
    if (!caller_resolve(c, dirfd, path) || !caller_may_change_directory(c, path) || !caller_may_write(c, path, false)) {
        return -EACCES;
    }
    for (size_t i = 0; i < n && error == 0; i++) {
        error = view_commit_part(parts[i], c, patterns_file_name(path), i == n - 1 ? path : NULL);
    }
    return -error;
}

int64_t super_journal_unlink(struct view_table *list, const struct caller *c, int dirfd, uint64_t path)
{
    int64_t answer = ANSWER_PASS;
    char text[PATH_MAX];
    struct waiting w;

    if (find_waiting(list, &w) && caller_read_text(c, path, text)) {
        answer = commit_parts(&w, c, dirfd, text);
    }
    put_all(&w);
    return answer;
}
