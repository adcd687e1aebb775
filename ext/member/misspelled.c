#include "ext/member/misspelled.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "ext/member/option_table.h"
#include "vfs/util/similar.h"
#include "vfs/util/text_match.h"
#include "vfs/util/typed.h"
#include "vfs/util/variables.h"

#define PREFIX "DUST_"
#define EDITS_MAX 2 /* the largest edit distance at which a known name is suggested */

const char *const service_variables[] = {
    "DUST_ARCHIVE", "DUST_CHANGES", "DUST_WEBHOOK", "DUST_HTTP", "DUST_PROBE", NULL};

/* Is this one of the variables that a container runtime sets? Kubernetes and Docker's links describe a service named
 * dust, or dust-anything, to each container. */
static bool describes_a_service(const char *name, const char *value)
{
    const char *port = strstr(name, "_PORT_");

    return strstr(name, "_SERVICE_HOST") != NULL || strstr(name, "_SERVICE_PORT") != NULL ||
           (port != NULL && isdigit((unsigned char)port[strlen("_PORT_")])) ||
           (strstr(name, "_PORT") != NULL && strstr(value, "://") != NULL) || strstr(name, "_ENV_") != NULL;
}

/* Is `name` within a few edits of `known`, or does one begin with the other? */
static bool resembles(const char *name, const char *known)
{
    size_t n = strlen(name) < strlen(known) ? strlen(name) : strlen(known);

    return similar_edits(name, known) <= EDITS_MAX ||
           (n > strlen(PREFIX) + EDITS_MAX && strncasecmp(name, known, n) == 0);
}

/* Decides whether an entry of the environment is an unknown DUST_ variable, and words a warning that suggests a similar
 * name. */
bool misspelled_variable(const char *entry, struct err *e)
{
    static const char *const all[] = {LIBRARY_VARIABLES, SECRET_FILE_VARIABLES, OTHER_VARIABLES};
    const char *value = strchr(entry, '=');
    char name[128], known[OPTION_NAME_MAX], similar[OPTION_NAME_MAX] = "";

    if (strncasecmp(entry, PREFIX, strlen(PREFIX)) != 0 || value == NULL || typed_is_blank(value + 1)) {
        return false;
    }
    snprintf(name, sizeof name, "%.*s", (int)(value - entry), entry);
    if (IS_AMONG(name, all) || describes_a_service(name, value)) {
        return false;
    }

    /* The extra round is for DUST_DB, which is not in the table. */
    for (size_t i = 0; i <= option_count; i++) {
        const char *one = i < option_count ? option_spelling(&option_table[i], FORM_VARIABLE, known) : "DUST_DB";

        if (similar[0] == '\0' && resembles(name, one)) {
            snprintf(similar, sizeof similar, "%.*s", (int)sizeof similar - 1, one);
        }
    }
    err_set(e, DUST_MISUSE, "the variable %s has no effect, because dust does not know it. ", name);
    if (strcmp(name, PREFIX "LOCK") == 0) {
        err_add(e, "To run only one copy of a program, start it with `dust run --lock NAME`");
    } else if (similar[0] != '\0') {
        err_add(e, "Did you mean %s?", similar);
    } else {
        err_add(e, "`dust run --help` lists the options");
    }
    return true;
}
