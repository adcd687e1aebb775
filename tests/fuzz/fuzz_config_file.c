/* tools/dust/cli/config_file: the file of flags.
 *
 * The input is the file's text, up to its first NUL. A text that is refused leaves no lines behind. Otherwise each line is a
 * comment or a flag, and writing the lines out and reading them again gives the same ones. */
#include <sqlite3.h>

#include "tests/fuzz/config_checks.h"

static void check_line(const struct config_line *line)
{
    if (line->name == NULL) {
        check(line->value[0] == '\0' || line->value[0] == '#');
    } else {
        check(strncmp(line->name, "--", 2) == 0 && strpbrk(line->name, " \t\r\n=") == NULL);
    }
    check(line->value == NULL || strchr(line->value, '\n') == NULL);
}

static void check_round_trip(const struct config *flags)
{
    static struct config again;
    char *text = config_text(flags);

    check(text != NULL);
    check(config_parse(text, "the copy", &again, NULL) == DUST_OK);
    check_same_config(flags, &again);
    config_free(&again);
    sqlite3_free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct config flags;
    char *text = strndup((const char *)data, size);
    struct err e;
    int rv;

    check(text != NULL);
    err_clear(&e);
    rv = config_parse(text, "the input", &flags, &e);
    free(text); /* the lines must not point into it */
    check_err(&e, rv);
    check(rv == DUST_OK ? flags.n <= CONFIG_LINES_MAX : flags.n == 0);
    for (unsigned i = 0; i < flags.n; i++) {
        check_line(&flags.lines[i]);
    }
    if (flags.n != 0) {
        check_round_trip(&flags);
    }
    config_free(&flags);
    return 0;
}
