/* An entry is four strings in a row: the section's kind, its name, the key and the value. The first match counts, so
 * the credentials file overrides the config file. A section's heading is an entry with an empty key. */
#include "tools/dust/archive/aws/aws_config.h"

#include <ctype.h>
#include <errno.h>
#include <pwd.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "vfs/util/text_check.h"
#include "vfs/util/typed.h"

#define SPACE " \t\r\n"
#define BYTE_ORDER_MARK "\xef\xbb\xbf"
#define NAME_SIZE 256

/* The place in a file. */
struct reader {
    char kind[16], section[NAME_SIZE];
    char group[NAME_SIZE]; /* the last key without a value, while the lines are indented more than it */
    size_t group_indent;
};

static char *trim(char *text)
{
    size_t n;

    text += strspn(text, SPACE);
    for (n = strlen(text); n > 0 && isspace((unsigned char)text[n - 1]); n--) {
    }
    text[n] = '\0';
    return text;
}

static bool add_entry(struct aws_config *c, const char *kind, const char *section, const char *key, const char *value)
{
    const char *const parts[] = {kind, section, key, value};
    bool ok = true;

    for (size_t i = 0; ok && i < sizeof parts / sizeof parts[0]; i++) {
        ok = buffer_append(&c->entries, parts[i], strlen(parts[i]) + 1);
    }
    return ok;
}

static const char *after(const char *text)
{
    return text + strlen(text) + 1;
}

const char *aws_section_value(const struct aws_config *c, const char *kind, const char *section, const char *key)
{
    for (size_t at = 0; at < c->entries.len;) {
        const char *entry = (const char *)c->entries.data + at;
        const char *its_section = after(entry), *its_key = after(its_section), *value = after(its_key);

        if (strcmp(entry, kind) == 0 && strcmp(its_section, section) == 0 &&
            (key == NULL || (strcasecmp(its_key, key) == 0 && value[0] != '\0'))) {
            return value;
        }
        at += (size_t)(after(value) - entry);
    }
    return NULL;
}

const char *aws_variable(const struct aws_config *c, const char *name)
{
    return aws_section_value(c, "", name, "value");
}

const char *aws_setting(const struct aws_config *c, const char *variable, const char *key)
{
    const char *value = variable != NULL ? aws_variable(c, variable) : NULL;

    return value != NULL ? value : aws_section_value(c, "profile", c->profile, key);
}

int aws_flag(const struct aws_config *c, const char *variable, const char *key, bool *out, struct err *e)
{
    const char *value = aws_setting(c, variable, key);

    if (value != NULL && strcasecmp(value, "true") == 0) {
        *out = true;
    } else if (value != NULL && strcasecmp(value, "false") != 0) {
        return err_set(e, DUST_MISUSE, "the AWS setting %s must be true or false",
            variable != NULL && aws_variable(c, variable) != NULL ? variable : key);
    }
    return DUST_OK;
}

char *aws_path(const struct aws_config *c, const char *path, char out[PATH_MAX])
{
    bool is_at_home = strncmp(path, "~/", 2) == 0;

    if (snprintf(out, PATH_MAX, "%s%s", is_at_home ? c->home : "", path + is_at_home) >= PATH_MAX) {
        out[0] = '\0';
    }
    return out;
}

/* ---- reading ---- */

/* Removes the white space and quotes around a variable's value, in place. `docker run --env-file` keeps quotes. A
 * secret may have its own, so it loses them only if the key's id has some too. */
static char *trim_variable(const char *name, char *value)
{
    const char *id = getenv("AWS_ACCESS_KEY_ID");
    size_t n = strlen(value);

    if (strcmp(name, "AWS_SECRET_ACCESS_KEY") == 0 && (id == NULL || strpbrk(id, "\"'") == NULL)) {
        return trim(value);
    }
    value += typed_trim(value, &n) - value;
    value[n] = '\0';
    return value;
}

static bool read_variables(struct aws_config *c)
{
    bool ok = true;

    for (char **entry = environ; ok && entry != NULL && *entry != NULL; entry++) {
        if (strncmp(*entry, "AWS_", 4) == 0 && strchr(*entry, '=') != NULL) {
            char *value = strdup(*entry), *name = strsep(&value, "=");

            ok = name != NULL && value != NULL && add_entry(c, "", name, "value", trim_variable(name, value));
            free(name);
        }
    }
    return ok;
}

/* Begins the section whose heading is [NAME], [profile NAME], [profile "NAME"] or [services NAME]. `text` is without
 * the brackets. */
static void read_heading(struct reader *r, char *text)
{
    static const char *const kinds[] = {"profile", "services", "sso-session"};
    const char *kind = kinds[0];
    size_t n = strcspn(text, SPACE);

    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        if (text[n] != '\0' && strlen(kinds[i]) == n && strncmp(text, kinds[i], n) == 0) {
            kind = kinds[i];
            text = trim(text + n);
            break;
        }
    }

    /* The name may be in quotes. */
    n = strlen(text);
    if (n >= 2 && (text[0] == '"' || text[0] == '\'') && text[n - 1] == text[0]) {
        text[n - 1] = '\0';
        text++;
    }
    snprintf(r->kind, sizeof r->kind, "%s", kind);
    snprintf(r->section, sizeof r->section, "%s", text);
    r->group[0] = '\0';
}

/* Adds the entry for one line of a file: a heading, a setting or a nested setting. Returns false if memory runs out. */
static bool read_line(struct aws_config *c, struct reader *r, char *line)
{
    size_t indent = strspn(line, " \t" BYTE_ORDER_MARK);
    char key[2 * NAME_SIZE], *value;

    line += indent;
    if (line[0] == '[') {
        line[strcspn(line, "]")] = '\0';
        read_heading(r, trim(line + 1));
        return add_entry(c, r->kind, r->section, "", "");
    }

    /* Skip comments, lines that set nothing, and whatever comes before the first heading. */
    value = strpbrk(line, "=:");
    if (line[0] == '#' || line[0] == ';' || value == NULL || r->kind[0] == '\0') {
        return true;
    }
    *value = '\0';
    value = trim(value + 1);
    line = trim(line);

    /* A line that is indented below `s3 =` gets the key "s3.NAME". */
    if (r->group[0] != '\0' && indent > r->group_indent) {
        snprintf(key, sizeof key, "%s.%s", r->group, line);
        return add_entry(c, r->kind, r->section, key, value);
    }

    /* A key without a value begins such a group, and any other key ends it. */
    snprintf(r->group, sizeof r->group, "%s", value[0] == '\0' || value[0] == '#' ? line : "");
    r->group_indent = indent;
    return add_entry(c, r->kind, r->section, line, value);
}

/* Refuses a line that is not UTF-8. A comment may be in another encoding, since it is not used. */
static int check_line(const char *line, size_t size, const char *path, size_t number, struct err *e)
{
    char first = line[strspn(line, " \t" BYTE_ORDER_MARK)];
    bool is_comment = (first == '#' || first == ';') && strlen(line) == size;
    struct text_fault fault;

    if (is_comment || text_check(line, size, number, &fault)) {
        return DUST_OK;
    }
    return err_set(e, DUST_MISUSE, "%s", text_fault_describe(&fault, path, (char[TEXT_FAULT_SIZE]){0}));
}

/* Adds the entries of the file that `variable` names, or else of the file `usual`, and leaves its name in `path`.
 * It fails only if the file is not UTF-8, or memory runs out. */
static int read_file(struct aws_config *c, const char *variable, const char *usual, char path[PATH_MAX], struct err *e)
{
    const char *named = aws_variable(c, variable);
    FILE *file = fopen(aws_path(c, named != NULL ? named : usual, path), "re");
    struct reader r = {.group_indent = 0};
    char *line = NULL;
    size_t room = 0;
    ssize_t size;
    int rv = DUST_OK;

    /* The credentials may come from elsewhere, so an unreadable file is only noted for a later error message. */
    if (file == NULL) {
        if (errno != ENOENT && c->unreadable.code == DUST_OK) {
            err_sys(&c->unreadable, errno, "cannot read %.150s", path);
        }
        return DUST_OK;
    }
    for (size_t number = 1; rv == DUST_OK && (size = getline(&line, &room, file)) >= 0; number++) {
        rv = check_line(line, (size_t)size, path, number, e);
        if (rv == DUST_OK && !read_line(c, &r, line)) {
            rv = out_of_memory(e);
        }
    }
    free(line);
    fclose(file);
    return rv;
}

/* Finds the home directory in HOME, or else in the user database. A service that systemd starts as root has no HOME. */
static void find_home(char home[PATH_MAX])
{
    const char *found = getenv("HOME");
    struct passwd entry, *user = NULL;
    char text[16384];

    if (found == NULL || found[0] == '\0') {
        found = getpwuid_r(geteuid(), &entry, text, sizeof text, &user) == 0 && user != NULL ? user->pw_dir : "";
    }
    snprintf(home, PATH_MAX, "%s", found);
}

/* Loads the AWS variables and both of the AWS files into memory, and chooses the profile. */
int aws_config_read(struct aws_config *c, const struct aws_choice *choice, struct err *e)
{
    char path[PATH_MAX];
    int rv;

    *c = (struct aws_config){.choice = *choice};
    find_home(c->home);

    rv = read_variables(c) ? DUST_OK : out_of_memory(e);

    /* The first match counts, so the credentials file has to be read before the config file. */
    if (rv == DUST_OK) {
        rv = read_file(c, "AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials", c->credentials_path, e);
    }
    if (rv == DUST_OK) {
        rv = read_file(c, "AWS_CONFIG_FILE", "~/.aws/config", path, e);
    }
    if (rv != DUST_OK) {
        aws_config_free(c);
        return rv;
    }

    /* The URL chooses the profile, or else one of two variables does. */
    c->profile = choice->profile[0] != '\0' ? c->choice.profile : aws_variable(c, "AWS_PROFILE");
    if (c->profile == NULL) {
        c->profile = aws_variable(c, "AWS_DEFAULT_PROFILE");
    }
    c->profile_is_named = c->profile != NULL && strcmp(c->profile, "default") != 0;
    if (c->profile == NULL) {
        c->profile = "default";
    }
    return DUST_OK;
}

void aws_config_free(struct aws_config *c)
{
    if (c->entries.data != NULL) {
        sodium_memzero(c->entries.data, c->entries.len);
    }
    buffer_free(&c->entries);
}
