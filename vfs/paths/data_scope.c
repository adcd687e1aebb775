/* The variable has a line for each of the directory, the member and the key, and then one for each exclusion. */
#include "vfs/paths/data_scope.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "vfs/paths/data_dir.h"
#include "vfs/paths/exclusions.h"
#include "vfs/paths/path_kind.h"

#define KEY_ROOM 16
#define BEFORE_OTHER_CONSTRUCTORS 101

enum line { LINE_DIRECTORY, LINE_MEMBER, LINE_KEY, LINE_FIRST_EXCLUSION };

/* The variable's text, with a NUL in place of each line break. An empty line ends it. */
static char *lines;

static const char *next_line(const char *line)
{
    return line + strlen(line) + 1;
}

static const char *line_at(enum line number)
{
    const char *line = lines;

    for (unsigned i = 0; line != NULL && line[0] != '\0' && i < number; i++) {
        line = next_line(line);
    }
    return line;
}

__attribute__((constructor(BEFORE_OTHER_CONSTRUCTORS))) static void read_variable(void)
{
    const char *text = getenv(DATA_SCOPE_VARIABLE);
    size_t length = text != NULL ? strlen(text) : 0;

    free(lines);
    lines = length != 0 ? calloc(length + 2, 1) : NULL;
    for (size_t i = 0; lines != NULL && i < length; i++) {
        if (text[i] != '\n') {
            lines[i] = text[i];
        }
    }
}

static bool write_variable(const struct data_scope *scope)
{
    size_t size = strlen(scope->directory) + strlen(scope->member) + strlen(scope->key) + strlen(scope->exclusions) +
                  sizeof "\n\n\n";
    char *text = malloc(size);
    bool is_set;

    if (text == NULL) {
        return false;
    }
    snprintf(text, size, "%s\n%s\n%s\n%s", scope->directory, scope->member, scope->key, scope->exclusions);
    is_set = setenv(DATA_SCOPE_VARIABLE, text, 1) == 0;
    free(text);
    return is_set;
}

bool data_scope_set(const struct data_scope *scope)
{
    unsetenv(DATA_SCOPE_VARIABLE);
    if (scope != NULL && !write_variable(scope)) {
        return false;
    }
    read_variable();
    return scope == NULL || lines != NULL;
}

bool data_scope_is_set(void)
{
    return lines != NULL;
}

const char *data_scope_directory(void)
{
    return line_at(LINE_DIRECTORY);
}

const char *data_scope_member(void)
{
    return line_at(LINE_MEMBER);
}

/* `below` is the part of the path after the directory, with its first slash. */
static bool is_excluded(const char *below)
{
    char key[KEY_ROOM + PATH_SIZE];

    snprintf(key, sizeof key, "%s%s", line_at(LINE_KEY), below);
    for (const char *pattern = line_at(LINE_FIRST_EXCLUSION); pattern[0] != '\0'; pattern = next_line(pattern)) {
        if (exclusion_matches(pattern, key)) {
            return true;
        }
    }
    return false;
}

bool data_scope_has(const char *path)
{
    size_t length = lines != NULL ? strlen(lines) : 0;
    const struct path_rules rules = {.member = data_scope_member(), .skipped = length};
    const char *below;
    int saved = errno;
    bool is_left_out;

    if (lines == NULL || strncmp(path, lines, length) != 0 || path[length] != '/') {
        return false;
    }
    below = path + length;
    is_left_out = is_excluded(below) || path_kind_of(path, &rules) == KIND_DUSTS;
    errno = saved;
    return !is_left_out;
}
