#include "tools/dust/http/sql/functions.h"

#include <string.h>
#include <strings.h>

#include "tools/dust/http/util/keywords.h"
#include "vfs/util/sql_scan.h"
#include "vfs/util/text_match.h"

#define NAME_MAX_BYTES 255 /* SQLite's limit */
#define FUNCTIONS_MAX 64

enum { LIST_NAME = 0, LIST_BUILT_IN = 1, LIST_ARGUMENTS = 4 }; /* columns of PRAGMA function_list */

struct function {
    char name[NAME_MAX_BYTES + 1];
    int n_arguments;
};

/* dust's functions are refused unless they are listed, so a new one is safe from the start. */
const char *function_refusal(const char *name, size_t size, bool may_write)
{
    static const char harmless[] =
        "dust_version dust_id dust_role dust_leader dust_head dust_index dust_status dust_wait";

    if (sql_word_is(name, size, "load_extension fts3_tokenizer")) {
        return "SQL over HTTP cannot load code";
    }
    if (size < strlen("dust_") || strncasecmp(name, "dust_", strlen("dust_")) != 0 ||
        sql_word_is(name, size, harmless) || (may_write && sql_word_is(name, size, "dust_outcome"))) {
        return NULL;
    }
    if (sql_word_is(name, size, "dust_lock dust_unlock")) {
        return "SQL over HTTP cannot take a named lock, because a request has no connection of its own. Use a program "
               "that loads dust, or `dust run --lock`";
    }
    if (sql_word_is(name, size, "dust_transfer")) {
        return "SQL over HTTP cannot hand over leadership. Use POST /leader, `dust transfer`, or \"Make leader\" in "
               "the "
               "console's overview";
    }
    return "SQL over HTTP cannot administer the cluster or name files. Use the `dust` command, or a route such as "
           "/remove or /db/backup";
}

const char *function_refusal_behind(const char *message, bool may_write)
{
    static const char *const beginnings[] = {"no such function: ", "unknown function: "};

    for (size_t i = 0; i < sizeof beginnings / sizeof beginnings[0]; i++) {
        if (strncmp(message, beginnings[i], strlen(beginnings[i])) == 0) {
            const char *name = message + strlen(beginnings[i]);

            return function_refusal(name, strcspn(name, "("), may_write);
        }
    }
    if (has_prefix_any_case(message, "no such table: ") && strcasestr(message, "dust_starts") != NULL) {
        return "SQL over HTTP cannot read dust_starts, because a command line may hold a secret";
    }
    return NULL;
}

enum removal { REFUSED_TO_READERS, REFUSED_TO_WRITERS, USAGE_VARIANTS };

static bool is_removed(enum removal removal, const char *name, int n_arguments)
{
    if (removal == USAGE_VARIANTS) {
        return n_arguments < 0 && strncmp(name, "dust_", strlen("dust_")) == 0;
    }
    return function_refusal(name, strlen(name), removal == REFUSED_TO_WRITERS) != NULL;
}

/* Lists the connection's functions that have to be removed. A SQLite without this PRAGMA answers it with no rows, which
 * must not pass for a connection without the functions. */
static int list_refused(sqlite3 *db, enum removal removal, struct function refused[FUNCTIONS_MAX], size_t *n)
{
    sqlite3_stmt *list = NULL;
    int rc = sqlite3_prepare_v2(db, "PRAGMA function_list", -1, &list, NULL);

    while (rc == SQLITE_OK && (rc = sqlite3_step(list)) == SQLITE_ROW) {
        const char *name = (const char *)sqlite3_column_text(list, LIST_NAME);

        rc = name != NULL && *n < FUNCTIONS_MAX ? SQLITE_OK : SQLITE_NOMEM;
        if (rc == SQLITE_OK && sqlite3_column_int(list, LIST_BUILT_IN) == 0 &&
            is_removed(removal, name, sqlite3_column_int(list, LIST_ARGUMENTS))) {
            sqlite3_snprintf(sizeof refused->name, refused[*n].name, "%s", name);
            refused[(*n)++].n_arguments = sqlite3_column_int(list, LIST_ARGUMENTS);
        }
    }
    sqlite3_finalize(list);
    if (rc != SQLITE_DONE) {
        return rc;
    }
    return *n > 0 ? SQLITE_OK : SQLITE_ERROR;
}

static int remove_functions(sqlite3 *db, enum removal removal)
{
    struct function refused[FUNCTIONS_MAX];
    size_t n = 0;
    int rc = list_refused(db, removal, refused, &n);

    for (size_t i = 0; i < n && rc == SQLITE_OK; i++) {
        rc = sqlite3_create_function(db, refused[i].name, refused[i].n_arguments, SQLITE_UTF8, NULL, NULL, NULL, NULL);
    }
    return rc;
}

int functions_remove_usage_variants(sqlite3 *db)
{
    return remove_functions(db, USAGE_VARIANTS);
}

int functions_remove_refused(sqlite3 *db, bool may_write)
{
    int rc = remove_functions(db, may_write ? REFUSED_TO_WRITERS : REFUSED_TO_READERS);

    return rc == SQLITE_OK ? sqlite3_db_config(db, SQLITE_DBCONFIG_ENABLE_LOAD_EXTENSION, 0, NULL) : rc;
}
