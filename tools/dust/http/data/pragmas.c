#include "tools/dust/http/data/pragmas.h"

#include <microhttpd.h>
#include <string.h>

#include "tools/dust/http/core/params.h"
#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/sql/results.h"
#include "tools/dust/http/util/keywords.h"
#include "vfs/util/sql_scan.h"

#define KEYS_OFF_ALONE                                                                                                 \
    "PRAGMA foreign_keys=OFF would end with this request, so nothing was run: send the statements that need it after " \
    "it, in the same request"
#define KEYS_OFF_IN_TRANSACTION                                                                                        \
    "PRAGMA foreign_keys=OFF does nothing with the parameter `transaction`, so nothing was run: leave that out, and "  \
    "send the PRAGMA, BEGIN, the statements and COMMIT in the same request"

/* What a client can set for its connection. The first has a message of its own. */
static const char *const settings[] = {"foreign_keys", "analysis_limit", "auto_vacuum", "automatic_index", "cache_size",
    "cache_spill", "case_sensitive_like", "cell_size_check", "checkpoint_fullfsync", "count_changes",
    "defer_foreign_keys", "empty_result_callbacks", "encoding", "full_column_names", "fullfsync",
    "ignore_check_constraints", "journal_mode", "journal_size_limit", "legacy_alter_table", "legacy_file_format",
    "locking_mode", "max_page_count", "mmap_size", "page_size", "read_uncommitted", "recursive_triggers",
    "reverse_unordered_selects", "secure_delete", "short_column_names", "synchronous", "temp_store", "trusted_schema",
    "wal_autocheckpoint", "writable_schema"};
#define N_SETTINGS (sizeof settings / sizeof settings[0])
#define FOREIGN_KEYS ((uint64_t)1)

_Static_assert(N_SETTINGS <= 64, "a set of settings is one word");

struct findings {
    uint64_t set;         /* a bit for each setting that the request sets, but foreign_keys only if it changes it */
    bool only_pragmas;    /* every statement is a PRAGMA with an argument */
    bool keys_off;        /* some statement turns off the foreign keys that the server has on */
    bool keys_off_unused; /* and only such PRAGMAs follow */
};

static uint64_t setting_of(const struct sql_pragma *pragma)
{
    for (size_t i = 0; i < N_SETTINGS; i++) {
        if (sql_word_is(pragma->name, pragma->name_size, settings[i])) {
            return (uint64_t)1 << i;
        }
    }
    return 0;
}

bool pragmas_is_setting(const struct sql_pragma *pragma)
{
    return setting_of(pragma) != 0;
}

/* Adds what one statement sets to the findings. */
static void examine(const char *sql, bool server_has_keys, struct findings *f)
{
    struct sql_pragma pragma;
    uint64_t setting;

    if (!sql_pragma_with_argument(sql, &pragma)) {
        /* This statement makes use of the settings before it. */
        f->only_pragmas = f->keys_off_unused = false;
        return;
    }
    setting = setting_of(&pragma);
    if (setting == FOREIGN_KEYS) {
        f->keys_off_unused = server_has_keys && !pragma.is_true;
        f->keys_off = f->keys_off || f->keys_off_unused;
    }
    f->set |= setting != FOREIGN_KEYS || (pragma.is_true && !server_has_keys) ? setting : 0;
}

/* Finds out which settings the request changes, and whether any statement follows them. */
static struct findings examine_all(const struct body *body, bool server_has_keys)
{
    struct findings f = {.only_pragmas = true};

    /* After an ordinary statement, only foreign_keys=OFF can still matter, and only if the server has them on. */
    for (size_t i = 0; i < body->n_items && (f.only_pragmas || server_has_keys); i++) {
        const char *sql = sql_skip_blanks(body->items[i].sql);

        if (*sql != '\0' && strcasestr(sql, "PRAGMA") == NULL) { /* the usual case, which is not worth parsing */
            f.only_pragmas = f.keys_off_unused = false;
            continue;
        }
        for (; *sql != '\0'; sql = sql_next_statement(sql)) {
            examine(sql, server_has_keys, &f);
        }
    }
    return f;
}

/* Logs each of these settings as having no effect, unless it has been logged before. */
static void log_once(struct server *server, uint64_t set)
{
    uint64_t fresh = set & ~atomic_fetch_or(&server->data.logged_settings, set);

    for (size_t i = 0; i < N_SETTINGS; i++) {
        if ((fresh >> i & 1) != 0) {
            server_log(server,
                "warning: a client sent PRAGMA %s alone, but a setting ends with its request. %s. This is logged once",
                settings[i],
                i == 0 ? "To enforce foreign keys, start the server with --http-foreign-keys"
                       : "Send it in the same request as the statements that need it");
        }
    }
}

/* Answers with an error, without running anything. Some clients read only the results, so each has the error too. */
static void refuse(struct http_request *r, const struct body *body, const char *error)
{
    struct output out = {.pretty = param_flag(r, "pretty")};

    if (body->is_hqt) {
        reply_error(r, MHD_HTTP_BAD_REQUEST, "%s", error);
        return;
    }
    results_begin(&out);
    for (size_t i = 0; i < body->n_items; i++) {
        results_add_error(&out, error);
    }
    results_end(&out, (struct summary){.error = error});
    results_reply(r, &out);
}

/* Refuses a request with a forbidden PRAGMA, or with one that turns foreign keys off where that would have no
 * effect. */
bool pragmas_check(struct http_request *r, const struct body *body)
{
    struct findings f;

    for (size_t i = 0; i < body->n_items && !body->is_hqt; i++) {
        if (sql_is_disallowed_pragma(body->items[i].sql)) {
            results_reply_none(r, (struct summary){.error = "disallowed pragma"});
            return false;
        }
    }
    f = examine_all(body, r->server->options.foreign_keys);
    if (f.keys_off && (body->transaction || param_flag(r, "transaction"))) {
        refuse(r, body, KEYS_OFF_IN_TRANSACTION);
    } else if (f.keys_off_unused) {
        refuse(r, body, KEYS_OFF_ALONE);
    } else if (f.only_pragmas) {
        log_once(r->server, f.set);
    }
    return r->status == 0;
}
