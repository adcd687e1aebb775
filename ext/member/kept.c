#include "ext/member/kept.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "ext/member/option_table.h"
#include "raft/util/smallfile.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/fd.h"
#include "vfs/util/off_stack.h"

#define FILE_NAME "options"
#define OLD_PREFIX "0.3:"
#define TEXT_MAX (OPTIONS_MAX * (OPTION_NAME_MAX + OPTION_VALUE_MAX))

/* Applies one NAME=VALUE line of the file, unless the name is unknown or *o has that option from another source. */
static int parse_line(char *line, struct start_options *o, struct err *e)
{
    char *value = strchr(line, '=');
    const struct member_option *opt;
    int rv = DUST_OK;

    if (value == NULL) {
        return err_set(e, DUST_CORRUPT, "a line is not NAME=VALUE");
    }
    *value++ = '\0';
    opt = option_named(strncmp(line, OLD_PREFIX, strlen(OLD_PREFIX)) == 0 ? line + strlen(OLD_PREFIX) : line);
    if (opt != NULL && opt->scope == SCOPE_KEPT && o->source[opt - option_table] == SOURCE_DEFAULT) {
        rv = option_parse(opt, FORM_PARAMETER, value, o, e);
        o->source[opt - option_table] = SOURCE_KEPT;
    }
    return rv;
}

/* Reads the member's `options` file line by line, and fills in the options that *o does not have yet. */
int kept_read(const char *dir, struct start_options *o, struct err *e)
{
    OFF_STACK(char, text, TEXT_MAX + 1);
    OFF_STACK(char, path, PATH_SIZE);
    char *rest = NULL;
    struct err why;
    size_t n = 0;
    int rv = smallfile_path(path, dir, FILE_NAME, &why);

    if (rv == DUST_OK) {
        rv = smallfile_read(path, text, TEXT_MAX, &n, &why);
    }
    if (rv == DUST_NOTFOUND) {
        return DUST_OK;
    }

    /* A file that is too large is reported as corrupt, below. */
    if (rv != DUST_OK && rv != DUST_TOOBIG) {
        return err_set(e, rv, "%s", why.text);
    }
    if (rv == DUST_OK && strlen(text) != n) {
        rv = err_set(&why, DUST_CORRUPT, "it is not text");
    }
    for (char *line = text; rv == DUST_OK && (line = strtok_r(line, "\n", &rest)) != NULL; line = NULL) {
        rv = parse_line(line, o, &why);
    }
    return rv == DUST_OK
               ? DUST_OK
               : err_set(e, DUST_CORRUPT, "%s is corrupt (%s): delete it, and set the member's kept options again",
                     smallfile_shown(path), why.text);
}

/* Writes the file's text for the kept options that do not have their default source. Returns its length. */
static size_t format(const struct start_options *o, char text[TEXT_MAX])
{
    char value[OPTION_VALUE_MAX];
    size_t n = 0;

    text[0] = '\0';
    for (size_t i = 0; i < option_count; i++) {
        const struct member_option *opt = &option_table[i];

        if (opt->scope == SCOPE_KEPT && o->source[i] != SOURCE_DEFAULT) {
            n += (size_t)snprintf(text + n, TEXT_MAX - n, "%s=%s\n", opt->name, option_text(opt, o, value));
        }
    }
    return n;
}

int kept_create(const char *path, const struct start_options *o, struct err *e)
{
    OFF_STACK(char, text, TEXT_MAX);
    OFF_STACK(char, dir, PATH_SIZE + 8);
    size_t n = format(o, text);

    return n != 0 ? smallfile_save(data_dir(dir, PATH_SIZE + 8, path), FILE_NAME, text, n, e) : DUST_OK;
}

/* Adds the options in *wanted to the file, and writes it only if that changes it. The caller has locked the
 * directory. */
static int merge(const char *dir, struct start_options *wanted, struct err *e)
{
    struct start_options old = {.bind = NULL};
    char before[TEXT_MAX], after[TEXT_MAX];
    int rv = kept_read(dir, &old, e);
    size_t n;

    /* This fills in only the options that *wanted lacks. */
    if (rv == DUST_OK) {
        rv = kept_read(dir, wanted, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    format(&old, before);
    n = format(wanted, after);
    return strcmp(before, after) != 0 ? smallfile_save(dir, FILE_NAME, after, n, e) : DUST_OK;
}

/* Merges the kept options that the environment gives into the member's `options` file. */
int kept_update(const char *dir, const struct start_options *o, struct err *e)
{
    struct start_options wanted;
    OFF_STACK(char, text, TEXT_MAX);
    int fd, rv;

    start_options_init(&wanted); /* *o may have a URI parameter in place of a variable */
    if (!o->keep_variables || format(&wanted, text) == 0) {
        return DUST_OK;
    }

    /* Writers lock the directory and not the file, because each write replaces the file. */
    fd = fd_high(open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (fd < 0) {
        return err_sys(e, errno, "cannot open %s", smallfile_shown(dir));
    }
    do {
        rv = flock(fd, LOCK_EX);
    } while (rv != 0 && errno == EINTR);
    rv = merge(dir, &wanted, e);
    flock(fd, LOCK_UN); /* a child that was forked meanwhile has the descriptor too */
    close(fd);
    return rv;
}
