/* config_file - the file of --config, such as /etc/dust/gitea.flags.
 *
 * Each line has one flag of `dust run`, as `--name value` or `--name=value`. Nothing is expanded. Lines that are empty or begin
 * with # are comments, and so is the rest of a line from a # after a blank. `\#` there stands for the sign itself. Results are dust's codes. Any thread. */
#ifndef DUST_TOOLS_DUST_CONFIG_FILE_H
#define DUST_TOOLS_DUST_CONFIG_FILE_H

#include <limits.h>
#include <stdbool.h>

#include "raft/identity/user_key.h"
#include "vfs/util/err.h"

#define CONFIG_SUFFIX ".flags"
#define CONFIG_BYTES_MAX 16384U
#define CONFIG_LINES_MAX 256U

struct config_line {
    char *name;    /* NULL: `value` is a comment */
    char *value;   /* NULL: the flag has none */
    char *comment; /* at the end of a flag's line, with the blanks before it; or NULL */
};

/* It begins as zeros. */
struct config {
    unsigned n;
    struct config_line lines[CONFIG_LINES_MAX];
};

/* A text with a slash is a path. A name is looked for in config_directory(), and then in /etc/dust. False: there is no such file. */
bool config_find(const char *name, char out[PATH_MAX]);

/* The names in the first of those directories that has any, with ", " between them. Returns their number. */
unsigned config_list(char out[PATH_MAX]);

/* It refuses a file that a user other than root and this one could have written, and a value that is not UTF-8 unless it
 * names a file that exists. After a failure, *out is empty. */
int config_load(const char *path, struct config *out, struct err *e);
int config_parse(const char *text, const char *source, struct config *out, struct err *e);
void config_free(struct config *c);

/* The value of the last such flag, which is empty if it takes none; or NULL. */
const char *config_get(const struct config *c, const char *name);

/* These copy the texts. The second replaces all lines with that flag. False: there is no room, or the value has a line break. */
bool config_add(struct config *c, const char *name, const char *value);
bool config_set(struct config *c, const char *name, const char *value);

/* The caller frees it with sqlite3_free. */
char *config_text(const struct config *c);

#endif
