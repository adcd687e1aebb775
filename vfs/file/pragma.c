/* PRAGMAs on a member's database. Those that would take dust's ground from under it are answered as programs expect
 * and change nothing; those of dust's own are handled; all others are SQLite's. */
#include <sqlite3ext.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "vfs/file/confirmation.h"
#include "vfs/file/file.h"
#include "vfs/file/layout.h"
#include "vfs/file/up_to_date.h"
#include "vfs/file/wal_answer.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/plain_notes.h"
#include "vfs/util/text_match.h"

#define CATCH_UP_WAIT_MS 500
#define MMAP_SIZE_MAX 0x7fff0000 /* SQLite's default limit */

static int answer(struct dfile *f, char **arg, const char *text)
{
    arg[0] = f->lib->api->mprintf("%s", text);
    return arg[0] != NULL ? SQLITE_OK : SQLITE_NOMEM;
}

/* SQLite reads the schema for PRAGMA journal_mode. That must not make the PRAGMA fail for want of a leader. Programs send
 * it right after opening, so a member that has just started gets a moment to catch up. */
static bool reads_at_once(struct dfile *f)
{
    return confirmation_is_at_hand(f, CATCH_UP_WAIT_MS);
}

/* SQLite names the column of a VFS's answer after its value, so SQLite itself answers wherever that is safe. It may
 * really switch to the modes that only differ in what becomes of the journal, which is in memory here. A connection that
 * has kept another VFS has to stay in MEMORY. */
static bool sqlite_may_set(struct dfile *f, const char *mode)
{
    return strcmp(mode, "wal") != 0 && strcmp(mode, "off") != 0 && (file_uses_dust_vfs(f) || strcmp(mode, "memory") == 0) &&
           f->conn != NULL && f->lib->api->get_autocommit(f->conn) != 0 && reads_at_once(f);
}

/* Writers here never block readers nor readers writers: `wal` is the nearest name for that. But OFF may have been set by way
 * of another database, as below, and DELETE undoes that. */
static int journal_mode(struct dfile *f, char **arg)
{
    static const char *const modes[] = {"delete", "truncate", "persist", "memory", "wal", "off", NULL};
    const char *asked = one_of(arg[2], modes), *mode;

    if (f->naming_wal) {
        return SQLITE_NOTFOUND;
    }
    if (f->adopting || (f->own_pragma && f->maybe_off)) {
        f->maybe_off = f->journal_mode_real = false;
        return SQLITE_NOTFOUND;
    }
    if (f->own_pragma) {
        return answer(f, arg, "wal");
    }
    f->saw_journal_mode = true;
    if (asked != NULL) {
        joint_note_journal_mode(f, asked);
        f->journal_mode_real = sqlite_may_set(f, asked) || (f->maybe_off && strcmp(asked, "delete") == 0);
        f->maybe_off = f->maybe_off && !f->journal_mode_real;
    }

    /* A program may set WAL mode only if it finds another. */
    if (arg[2] == NULL && f->journal_mode == NULL && data_scope_is_set() && plain_notes_is_rollback_mode(f->db->path)) {
        return !f->adopted && sqlite_may_set(f, "delete") ? SQLITE_NOTFOUND : answer(f, arg, "delete");
    }
    mode = f->journal_mode != NULL ? f->journal_mode : "wal";
    if (asked == NULL && arg[2] != NULL) {
        return answer(f, arg, mode); /* SQLite would take an abbreviation for a mode */
    }
    if (f->journal_mode_real) {
        return asked != NULL || reads_at_once(f) ? SQLITE_NOTFOUND : answer(f, arg, mode);
    }
    if (asked != NULL && strcmp(asked, "wal") == 0 && f->page_size_set) {
        layout_keep_page_size(f);
    }
    /* The switch fixes the page size of a new database, as on a plain file. A mere question must not. */
    if (strcmp(mode, "wal") == 0 && reads_at_once(f) && (f->journal_mode != NULL || !layout_is_new(f)) &&
        wal_answer_prepare(f)) {
        return SQLITE_NOTFOUND;
    }
    return answer(f, arg, mode);
}

/* EXCLUSIVE is answered only. But it may have been set by way of another database, which was main when SQLite asked, and
 * NORMAL undoes that. */
static int locking_mode(struct dfile *f, char **arg)
{
    static const char *const modes[] = {"normal", "exclusive", NULL};
    const char *asked = one_of(arg[2], modes);

    if (f->own_pragma || f->adopting) {
        return SQLITE_NOTFOUND;
    }
    if (asked != NULL) {
        f->said_exclusive = strcmp(asked, "exclusive") == 0;
    }
    return f->said_exclusive ? answer(f, arg, "exclusive") : SQLITE_NOTFOUND;
}

/* Nothing is mapped. The value is only kept for SQLITE_FCNTL_MMAP_SIZE, by which SQLite reads it back. */
static int mmap_size(struct dfile *f, char **arg)
{
    if (arg[2] != NULL) {
        long long size = strtoll(arg[2], NULL, strncasecmp(arg[2], "0x", 2) == 0 ? 16 : 10);

        f->mmap_size = size < 0 ? 0 : size > MMAP_SIZE_MAX ? MMAP_SIZE_MAX : size;
    }
    return SQLITE_NOTFOUND;
}

/* Programs set it whenever they open a database. Once there are tables it is ignored, as in WAL mode. SQLite would
 * remember it for the next VACUUM, so it gets to see 0, which means no change. */
static int page_size(struct dfile *f, char **arg)
{
    long size = arg[2] != NULL ? strtol(arg[2], NULL, strncasecmp(arg[2], "0x", 2) == 0 ? 16 : 10) : 0;
    bool valid = size >= 512 && size <= 65536 && (size & (size - 1)) == 0;

    if (f->own_pragma) {
        return SQLITE_NOTFOUND;
    }
    if (valid && layout_accepts_page_size(f)) {
        f->page_size_set = size != f->db->page_size;
        f->vacuum_page_size = 0;
        return SQLITE_NOTFOUND;
    }
    if (arg[2] != NULL && arg[2][0] != '\0' && f->db->page_size != 0) {
        f->vacuum_page_size = valid ? (uint32_t)size : 0;
        strcpy(arg[2], "0");
    }
    return SQLITE_NOTFOUND;
}

static int dust_consistency(struct dfile *f, char **arg)
{
    if (arg[2] == NULL) {
        return answer(f, arg, consistency_names[f->consistency]);
    }
    for (int i = 0; i <= CONSISTENCY_LINEARIZABLE; i++) {
        if (strcasecmp(arg[2], consistency_names[i]) == 0) {
            f->consistency = i;
            return answer(f, arg, consistency_names[i]);
        }
    }
    arg[0] = f->lib->api->mprintf(
        "dust_consistency: \"%s\" is not one of stale, local, fresh, current, linearizable", arg[2]);
    return SQLITE_ERROR;
}

static int dust_freshness(struct dfile *f, char **arg)
{
    if (arg[2] != NULL) {
        char *end;
        unsigned long ms = strtoul(arg[2], &end, 10);

        if (*arg[2] == '\0' || *arg[2] == '-' || *end != '\0' || ms == 0 || ms > 86400000) {
            arg[0] = f->lib->api->mprintf("dust_freshness: \"%s\" is not a number of milliseconds from 1 to 86400000",
                arg[2]);
            return SQLITE_ERROR;
        }
        f->freshness_ms = (uint32_t)ms;
    }
    arg[0] = f->lib->api->mprintf("%u", f->freshness_ms);
    return arg[0] != NULL ? SQLITE_OK : SQLITE_NOMEM;
}

int file_pragma_boolean(const char *text)
{
    static const char *const no[] = {"0", "false", "no", "off", NULL}, *const yes[] = {"1", "true", "yes", "on", NULL};

    return one_of(text, yes) != NULL ? 1 : one_of(text, no) != NULL ? 0 : -1;
}

static int dust_speculative_reads(struct dfile *f, char **arg)
{
    if (arg[2] != NULL && file_pragma_boolean(arg[2]) < 0) {
        arg[0] = f->lib->api->mprintf("dust_speculative_reads: \"%s\" is not 0 or 1", arg[2]);
        return SQLITE_ERROR;
    }
    if (arg[2] != NULL) {
        f->options.speculative_reads = file_pragma_boolean(arg[2]) == 1;
    }
    return answer(f, arg, f->options.speculative_reads ? "1" : "0");
}

/* The statement is only being compiled, so it is left to the statement hook to grant (ext/conn/admin.h). Giving up must
 * also work for a program that has taken that hook. */
static int dust_admin(struct dfile *f, char **arg)
{
    int is_on = arg[2] != NULL ? file_pragma_boolean(arg[2]) : f->lib->host->is_admin(f->conn);

    if (is_on < 0) {
        arg[0] = f->lib->api->mprintf("dust_admin: \"%s\" is not 0 or 1", arg[2]);
        return SQLITE_ERROR;
    }
    if (is_on == 0) {
        f->lib->host->end_admin(f->conn);
    }
    return answer(f, arg, is_on == 1 ? "1" : "0");
}

static int dust_transactions(struct dfile *f, char **arg)
{
    static const char *const modes[] = {"deferred", "immediate", "auto", NULL};
    const char *asked = one_of(arg[2], modes);

    if (arg[2] != NULL && asked == NULL) {
        arg[0] = f->lib->api->mprintf("dust_transactions: \"%s\" is not one of deferred, immediate, auto", arg[2]);
        return SQLITE_ERROR;
    }
    if (asked != NULL) {
        f->options.immediate = asked == modes[TRANSACTIONS_IMMEDIATE];
        f->options.automatic = asked == modes[TRANSACTIONS_AUTO];
    }
    return answer(f, arg, modes[f->options.automatic ? TRANSACTIONS_AUTO : f->options.immediate]);
}

/* SQLite handles it. A connection that cannot write has no use for the write lock. */
static int query_only(struct dfile *f, char **arg)
{
    if (arg[2] != NULL) {
        /* SQLite takes any number but 0 for yes. */
        f->options.query_only = file_pragma_boolean(arg[2]) == 1 || strtol(arg[2], NULL, 0) > 0;
    }
    return SQLITE_NOTFOUND;
}

/* SQLite then finds no WAL, and says so in the three columns that programs expect. That row cannot be made to say "busy", so
 * a checkpoint that was held back is an error. */
static int wal_checkpoint(struct dfile *f, char **arg)
{
    struct err e;

    if (file_checkpoint_in_mode(f, arg[2], &e) == DUST_OK) {
        return SQLITE_NOTFOUND;
    }
    arg[0] = f->lib->api->mprintf("%s", e.text);
    return file_fail(f, &e, false);
}

int file_pragma(struct dfile *f, char **arg)
{
    static const struct {
        const char *name;
        int (*answer)(struct dfile *f, char **arg);
    } pragmas[] = {
        {"journal_mode", journal_mode},
        {"locking_mode", locking_mode},
        {"mmap_size", mmap_size},
        {"page_size", page_size},
        {"query_only", query_only},
        {"wal_checkpoint", wal_checkpoint},
        {"dust_admin", dust_admin},
        {"dust_consistency", dust_consistency},
        {"dust_freshness", dust_freshness},
        {"dust_speculative_reads", dust_speculative_reads},
        {"dust_transactions", dust_transactions},
    };

    /* synchronous is left to SQLite because it changes nothing here: xSync does nothing, and FCNTL_SYNC comes at every level. */
    for (size_t i = 0; i < sizeof pragmas / sizeof pragmas[0]; i++) {
        if (strcasecmp(arg[1], pragmas[i].name) == 0) {
            return pragmas[i].answer(f, arg);
        }
    }
    return SQLITE_NOTFOUND;
}
