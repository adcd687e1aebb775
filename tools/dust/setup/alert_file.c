#include "tools/dust/setup/alert_file.h"

#include <sqlite3.h>
#include <string.h>

#include "raft/util/smallfile.h"
#include "tools/dust/cli/config_file.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/setup/dialog.h"

#define BEGINNING ALERT_VARIABLE "=\""
#define ESCAPED "\\\"$`"

const char *alert_file_text(const char *target)
{
    sqlite3_str *text = sqlite3_str_new(NULL);

    for (const char *c = target; *c != '\0'; c++) {
        sqlite3_str_appendf(text, strchr(ESCAPED, *c) != NULL ? "\\%c" : "%c", *c);
    }
    return formatted(BEGINNING "%z\"\n", sqlite3_str_finish(text));
}

/* Removes the escapes in place, up to the closing quote. Returns false unless only white space follows that. */
static bool unquote(char *value)
{
    const char *from = value;

    for (; *from != '"' && *from != '\0'; from++) {
        from += from[0] == '\\' && from[1] != '\0' && strchr(ESCAPED, from[1]) != NULL;
        *value++ = *from;
    }
    if (*from != '"' || from[1 + strspn(from + 1, " \t\r\n")] != '\0') {
        return false;
    }
    *value = '\0';
    return true;
}

int alert_file_read(const char *path, const char **target)
{
    static char text[CONFIG_BYTES_MAX + 1];
    struct err e;
    int rv = smallfile_read(path, text, CONFIG_BYTES_MAX, &(size_t){0}, &e);

    *target = NULL;
    if (rv == DUST_NOTFOUND) {
        return EXIT_OK;
    }
    if (rv != DUST_OK) {
        return complain(EXIT_FAILED, "%s. Run this with sudo", e.text);
    }
    if (strncmp(text, BEGINNING, strlen(BEGINNING)) != 0 || !unquote(text + strlen(BEGINNING))) {
        return complain(EXIT_FAILED,
            "%s must have only the line " BEGINNING "TARGET\". Correct or delete it, and run this again", path);
    }
    *target = formatted("%s", text + strlen(BEGINNING));
    return EXIT_OK;
}
