#include "ext/util/api_check.h"

#include <sqlite3ext.h>
#include <stddef.h>

/* Weak, because libdust is not linked with SQLite. A SQLite that cannot load extensions reaches dust only in a program
 * that links both. */
extern char *sqlite3_mprintf_of_app(const char *format, ...) __asm__("sqlite3_mprintf") __attribute__((weak));

/* Returns the option that has removed a function that dust needs, or NULL. */
static const char *omitted(const sqlite3_api_routines *api)
{
    if (api->create_module_v2 == NULL || api->declare_vtab == NULL) {
        return "SQLITE_OMIT_VIRTUALTABLE";
    }
    if (api->auto_extension == NULL) {
        return "SQLITE_OMIT_LOAD_EXTENSION";
    }
    return api->compileoption_used != NULL && api->compileoption_used("OMIT_PRAGMA") ? "SQLITE_OMIT_PRAGMA" : NULL;
}

/* Refuses a SQLite that was built without a function that dust needs, and names the build option that is the cause. */
int api_check(const sqlite3_api_routines *api, char **error)
{
    static const char message[] = "dust cannot be used with this program's SQLite, which was built with %s: build "
                                  "SQLite without that option";
    const char *option;

    /* Without the table of functions, only the program's own sqlite3_mprintf can allocate the message. */
    if (api == NULL) {
        if (error != NULL && sqlite3_mprintf_of_app != NULL) {
            *error = sqlite3_mprintf_of_app(message, "SQLITE_OMIT_LOAD_EXTENSION");
        }
        return SQLITE_ERROR;
    }
    option = omitted(api);
    if (option != NULL && error != NULL) {
        *error = api->mprintf(message, option);
    }
    return option != NULL ? SQLITE_ERROR : SQLITE_OK;
}
