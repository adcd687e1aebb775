#include "tools/dust/cli/config_file.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/util/smallfile.h"
#include "vfs/util/file_tests.h"
#include "vfs/util/text_check.h"
#include "vfs/util/tree.h"
#include "vfs/util/typed.h"

#define BYTE_ORDER_MARK "\xef\xbb\xbf"
#define BLANKS " \t\r"

/* ---- finding it ---- */

static bool looks_in_system_directory(void)
{
    return typed_is_blank(getenv(CONFIG_DIRECTORY_VARIABLE));
}

static bool is_in(const char *directory, const char *name, char out[PATH_MAX])
{
    return snprintf(out, PATH_MAX, "%s/%s" CONFIG_SUFFIX, directory, name) < PATH_MAX && access(out, F_OK) == 0;
}

bool config_find(const char *name, char out[PATH_MAX])
{
    char directory[PATH_MAX];

    if (strchr(name, '/') != NULL) {
        return realpath(name, out) != NULL;
    }
    return is_in(config_directory(directory), name, out) ||
           (looks_in_system_directory() && is_in(SYSTEM_CONFIG_DIRECTORY, name, out));
}

/* Writes the names of the directory's files of flags to `out`, with ", " between them, and returns their number. */
static unsigned list_directory(const char *directory, char out[PATH_MAX])
{
    unsigned count = 0;

    out[0] = '\0';
    for (struct dir_reader d = {.stream = opendir(directory)}; dir_read(&d, true);) {
        const char *suffix = strrchr(d.name, '.');
        size_t n = strlen(out);

        if (suffix != NULL && d.name[0] != '.' && strcmp(suffix, CONFIG_SUFFIX) == 0) {
            snprintf(out + n, PATH_MAX - n, "%s%.*s", n != 0 ? ", " : "", (int)(suffix - d.name), d.name);
            count++;
        }
    }
    return count;
}

unsigned config_list(char out[PATH_MAX])
{
    unsigned count = list_directory(config_directory((char[PATH_MAX]){0}), out);

    return count == 0 && looks_in_system_directory() ? list_directory(SYSTEM_CONFIG_DIRECTORY, out) : count;
}

/* ---- its lines ---- */

/* Appends a line with copies of the name and the value. A comment has no name. */
bool config_add(struct config *c, const char *name, const char *value)
{
    struct config_line line = {NULL, NULL, NULL};

    if (c->n == CONFIG_LINES_MAX || (value != NULL && strchr(value, '\n') != NULL)) {
        return false;
    }
    line.name = name != NULL ? strdup(name) : NULL;
    line.value = value != NULL ? strdup(value) : NULL;
    if ((name != NULL && line.name == NULL) || (value != NULL && line.value == NULL)) {
        free(line.name);
        free(line.value);
        return false;
    }
    c->lines[c->n++] = line;
    return true;
}

static bool has_name(const struct config_line *line, const char *name)
{
    return line->name != NULL && strcmp(line->name, name) == 0;
}

/* Gives a flag this one value, in place of all lines that it had. */
bool config_set(struct config *c, const char *name, const char *value)
{
    const char *before = config_get(c, name);
    unsigned n_kept = 0;

    if (before != NULL && strcmp(before, value != NULL ? value : "") == 0) {
        return true; /* the line keeps its place */
    }

    /* Add the new line before the old ones are removed, so that a failure changes nothing. */
    if (!config_add(c, name, value)) {
        return false;
    }
    for (unsigned i = 0; i < c->n; i++) {
        if (i + 1 < c->n && has_name(&c->lines[i], name)) {
            free(c->lines[i].name);
            free(c->lines[i].value);
            free(c->lines[i].comment);
        } else {
            c->lines[n_kept++] = c->lines[i];
        }
    }
    c->n = n_kept;
    return true;
}

const char *config_get(const struct config *c, const char *name)
{
    for (unsigned i = c->n; i > 0; i--) {
        if (has_name(&c->lines[i - 1], name)) {
            return c->lines[i - 1].value != NULL ? c->lines[i - 1].value : "";
        }
    }
    return NULL;
}

void config_free(struct config *c)
{
    for (unsigned i = 0; i < c->n; i++) {
        free(c->lines[i].name);
        free(c->lines[i].value);
        free(c->lines[i].comment);
    }
    c->n = 0;
}

/* The shell that runs a health check finds its comment itself. */
static bool is_shell_command(const char *name, const char *value)
{
    return strcmp(name, "--health") == 0 && strncasecmp(value + strspn(value, "\"'"), "http", strlen("http")) != 0;
}

/* Returns the first `sign` that follows a blank and is outside the value's quotes, or NULL. */
static const char *find_after_blank(const char *value, const char *sign)
{
    const char *closing = value[0] == '"' || value[0] == '\'' ? strchr(value + 1, value[0]) : NULL;
    const char *at = closing != NULL ? closing : value;

    while (*at != '\0' && (at = strstr(at + 1, sign)) != NULL) {
        if (strchr(BLANKS, at[-1]) != NULL) {
            return at;
        }
    }
    return NULL;
}

static void append_value(sqlite3_str *text, const struct config_line *line)
{
    const char *rest = line->value, *sign;

    while (line->name != NULL && !is_shell_command(line->name, line->value) &&
           (sign = find_after_blank(rest, "#")) != NULL) {
        sqlite3_str_appendf(text, "%.*s\\", (int)(sign - rest), rest);
        rest = sign;
    }
    sqlite3_str_appendall(text, rest);
}

char *config_text(const struct config *c)
{
    sqlite3_str *text = sqlite3_str_new(NULL);

    for (const struct config_line *line = c->lines; line < c->lines + c->n; line++) {
        const char *separator = "";

        if (line->name != NULL && line->value != NULL) {
            /* After a space, a lone backslash would be read as the end of a line that was copied from a command,
             * and an empty value as none. */
            separator = strcmp(line->value, "\\") == 0 || line->value[0] == '\0' ? "=" : " ";
        }
        sqlite3_str_appendf(text, "%s%s", line->name, separator); /* NULL prints nothing */
        if (line->value != NULL) {
            append_value(text, line);
        }
        sqlite3_str_appendf(text, "%s\n", line->comment);
    }
    return sqlite3_str_finish(text);
}

/* ---- reading it ---- */

/* Trims the line in place. That includes a backslash at its end, which a line that was copied from a command may
 * have. */
static char *without_blanks(char *line)
{
    size_t n = strlen(line);

    while (n > 0 && (strchr(BLANKS, line[n - 1]) != NULL || (line[n - 1] == '\\' && n > 1 && line[n - 2] == ' '))) {
        line[--n] = '\0';
    }
    return line + strspn(line, BLANKS);
}

static bool add_flag(struct config *c, char *line)
{
    char *value = line + strcspn(line, BLANKS "=");

    if (*value == '\0') {
        return config_add(c, line, NULL);
    }
    *value++ = '\0';
    return config_add(c, line, value + strspn(value, BLANKS));
}

/* Version 0.6.0 took a comment for a part of the value. Is there data under that whole name? */
static bool is_name_in_use(const struct config *c, const struct config_line *line)
{
    const char *value = line->value, *data = config_get(c, "--data");
    char path[2 * PATH_MAX], archives[CONFIG_BYTES_MAX] = "";

    if (strncmp(value, "file://", strlen("file://")) == 0) {
        return file_has_data(value + strlen("file://"));
    }
    if (value[0] == '/' || data == NULL) {
        return value[0] == '/' && file_has_data(value);
    }
    if (has_name(line, "--archive")) {
        snprintf(path, sizeof path, "%s/.member-dust/archives", data); /* known_archives.h */
        (void)smallfile_read(path, archives, sizeof archives - 1, &(size_t){0}, NULL);
        return strstr(archives, value) != NULL;
    }
    snprintf(path, sizeof path, "%s/%s", data, value);
    return file_has_data(path);
}

/* Moves the comment out of a flag's value. A pattern such as #*# is no comment. */
static void split_comment(const struct config *c, struct config_line *line)
{
    char *value = line->value, *sign = (char *)find_after_blank(value, "#");

    if (value[0] == '#' && (!has_name(line, "--files-exclude") || strchr(BLANKS, value[1]) != NULL)) {
        if (asprintf(&line->comment, "  %s", value) < 0) {
            line->comment = NULL;
        }
        free(value);
        line->value = NULL;
        return;
    }
    if (is_shell_command(line->name, value)) {
        return;
    }
    if (sign != NULL && !is_name_in_use(c, line)) {
        while (strchr(BLANKS, sign[-1]) != NULL) {
            sign--;
        }
        line->comment = strdup(sign);
        *sign = '\0';
    }
    while ((sign = (char *)find_after_blank(value, "\\#")) != NULL) {
        memmove(sign, sign + 1, strlen(sign));
        value = sign;
    }
}

/* Splits the text of a file of flags into its lines, and keeps the comments among them. */
int config_parse(const char *text, const char *source, struct config *out, struct err *e)
{
    char *copy = strdup(text), *rest = copy;
    int rv = DUST_OK;

    out->n = 0;
    if (copy == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    if (strncmp(rest, BYTE_ORDER_MARK, strlen(BYTE_ORDER_MARK)) == 0) {
        rest += strlen(BYTE_ORDER_MARK);
    }
    while (rv == DUST_OK && rest != NULL && *rest != '\0') {
        char *line = without_blanks(strsep(&rest, "\n"));
        bool is_comment = line[0] == '\0' || line[0] == '#';

        if (strchr(line, '\r') != NULL) {
            rv = err_set(e, DUST_MISUSE,
                "%s, line %u, has a carriage return without a line feed. End each line with LF or CRLF", source,
                out->n + 1);
        } else if (!is_comment && strncmp(line, "--", 2) != 0) {
            rv = err_set(e, DUST_MISUSE,
                "%s, line %u, is no flag. Write one flag on each line, as in `--data /srv/app`", source, out->n + 1);
        } else if (!(is_comment ? config_add(out, NULL, line) : add_flag(out, line))) {
            rv = err_set(e, DUST_TOOBIG, "%s has more than %u lines, which is the limit", source, CONFIG_LINES_MAX);
        }
    }
    free(copy);
    for (unsigned i = 0; i < out->n; i++) {
        if (out->lines[i].name != NULL && out->lines[i].value != NULL) {
            split_comment(out, &out->lines[i]);
        }
    }
    if (rv != DUST_OK) {
        config_free(out);
    }
    return rv;
}

/* ---- its encoding ----
 *
 * A flag has to be UTF-8. But a file's name need not be, so other bytes are right if a file has exactly them in its name. */

/* Is the byte at `offset` in an absolute path that exists, as far as the end of that byte's own name? The path may be a
 * part of a list, a URL or a command. */
static bool is_in_existing_path(const char *value, size_t offset)
{
    size_t name_end = offset + strcspn(value + offset, "/");
    char path[PATH_MAX];

    for (size_t start = 0; start < offset; start++) {
        for (size_t end = offset + 1; value[start] == '/' && end <= name_end; end++) {
            if (strchr("/:?;\"'" BLANKS, value[end]) == NULL) {
                continue;
            }
            snprintf(path, sizeof path, "%.*s", (int)(end - start), value + start);
            if (access(path, F_OK) == 0 || errno == EACCES) {
                return true;
            }
        }
    }
    return false;
}

static enum tree_step stop_at_match(void *pattern, const char *path, enum tree_kind kind)
{
    if (fnmatch(pattern, strrchr(path, '/') + 1, 0) == 0) {
        return TREE_STOP;
    }
    return kind == TREE_DIRECTORY ? TREE_ENTER : TREE_NEXT;
}

/* Is the byte at `offset` in a name or pattern that some file below --data or --files has? */
static bool is_in_replicated_name(const struct config *c, const char *value, size_t offset)
{
    size_t size = strlen(value);
    const char *start = typed_trim(value, &size), *end = start + size;
    const char *before = memrchr(value, '/', offset), *after = strchr(value + offset, '/');
    char pattern[PATH_MAX], directory[PATH_SIZE];

    start = before != NULL ? before + 1 : start;
    end = after != NULL ? after : end;
    snprintf(pattern, sizeof pattern, "%.*s", (int)(end - start), start);
    for (const struct config_line *line = c->lines; line < c->lines + c->n; line++) {
        if ((has_name(line, "--data") || has_name(line, "--files")) && line->value != NULL &&
            typed_path(line->value, strlen(line->value), directory) &&
            tree_walk(directory, UINT_MAX, stop_at_match, pattern)) {
            return true;
        }
    }
    return false;
}

static int refuse_text(const struct text_fault *fault, const char *path, struct err *e)
{
    return err_set(e, DUST_MISUSE, "%s", text_fault_describe(fault, path, (char[TEXT_FAULT_SIZE]){0}));
}

/* Comments are not checked, since they are not used. */
static int check_encoding(const struct config *c, const char *path, struct err *e)
{
    struct text_fault fault;

    for (unsigned i = 0; i < c->n; i++) {
        const struct config_line *line = &c->lines[i];
        const char *value = line->name != NULL && line->value != NULL ? line->value : "";
        bool is_pattern = has_name(line, "--files-exclude") || has_name(line, "--may-differ") || has_name(line, "--db");

        for (size_t at = 0; !text_check(value + at, strlen(value + at), i + 1, &fault); at++) {
            at += fault.offset;
            if (!is_in_existing_path(value, at) && !(is_pattern && is_in_replicated_name(c, value, at))) {
                return refuse_text(&fault, path, e);
            }
        }
    }
    return DUST_OK;
}

/* ---- loading it ---- */

/* Reads the file's text, unless another user could have written it. Whoever can write it can have dust run a command,
 * through --health. */
static int read_trusted(int fd, const char *path, char text[CONFIG_BYTES_MAX + 1], struct err *e)
{
    struct text_fault fault;
    struct stat st;
    ssize_t size;

    if (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode) || st.st_size > CONFIG_BYTES_MAX) {
        return err_set(e, DUST_MISUSE, "%s is not a file of at most %u bytes", path, CONFIG_BYTES_MAX);
    }
    if ((st.st_uid != 0 && st.st_uid != geteuid()) || (st.st_mode & (S_IWGRP | S_IWOTH)) != 0) {
        return err_set(e, DUST_REFUSED,
            "another user may write to %s. Check its lines, give it to root or to this user, and run `chmod go-w` on "
            "it",
            path);
    }
    size = read(fd, text, CONFIG_BYTES_MAX);
    if (size < 0) {
        return err_sys(e, errno, "cannot read %s", path);
    }
    text[size] = '\0';

    /* With a NUL it is no text at all. Other bytes are judged when the comments and the paths are known. */
    if (strlen(text) != (size_t)size && !text_check(text, (size_t)size, 1, &fault)) {
        return refuse_text(&fault, path, e);
    }
    return DUST_OK;
}

int config_load(const char *path, struct config *out, struct err *e)
{
    int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    char text[CONFIG_BYTES_MAX + 1] = "";
    int rv;

    out->n = 0;
    if (fd < 0) {
        return err_sys(e, errno, "cannot read %s", path);
    }
    rv = read_trusted(fd, path, text, e);
    close(fd);
    if (rv == DUST_OK) {
        rv = config_parse(text, path, out, e);
    }
    if (rv == DUST_OK) {
        rv = check_encoding(out, path, e);
    }
    if (rv != DUST_OK) {
        config_free(out);
    }
    return rv;
}
