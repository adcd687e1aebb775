#include "tools/dust/run/preload/child_environment.h"

#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#include "tools/dust/run/preload/program.h"
#include "vfs/file/fencing.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/patterns.h"
#include "vfs/util/text_match.h"
#include "vfs/util/typed.h"
#include "vfs/util/variables.h"

#define COPY_PREFIX "LIBDUST_ADDED_"
#define KEPT_MAX 64U
#define AFTER_PROGRAM_FACTS 102 /* the constructor's priority */

static const char *const options[] = {LIBRARY_VARIABLES, NULL};

static struct variable {
    char *entry;
    char *copy; /* the entry after COPY_PREFIX, if it is an option; otherwise NULL */
} kept[KEPT_MAX];
static size_t n_kept;

enum { PRELOAD, LIBRARY_PATH, LISTS };

/* The dynamic linker's variables, in which the child keeps its own items. */
static struct list {
    const char *name, *separators;
    const char *item; /* NULL: dust needs none */
} lists[LISTS] = {{"LD_PRELOAD", ": ", NULL}, {"LD_LIBRARY_PATH", ":;", NULL}};

static _Thread_local struct {
    void *start;
    size_t bytes;
} mapping __attribute__((tls_model("initial-exec")));

/* What has to change in one child's environment. */
struct changes {
    char *const *given;
    bool is_command, has_patterns;
    bool extends[LISTS];
};

/* ---- entries ---- */

/* Returns whether the entry sets the variable `name`. Here and below, `name` may be followed by a value. */
static bool has_name(const char *entry, const char *name)
{
    size_t n = strcspn(name, "=");

    return strncmp(entry, name, n) == 0 && entry[n] == '=';
}

/* Returns the variable's value, or NULL. Of several it takes the last, as the dynamic linker does. */
static const char *value_in(char *const entries[], const char *name)
{
    const char *value = NULL;

    for (; *entries != NULL; entries++) {
        if (**entries == *name && has_name(*entries, name)) {
            value = strchr(*entries, '=') + 1;
        }
    }
    return value;
}

/* ---- at the start ---- */

static bool is_option(const char *entry)
{
    for (const char *const *name = options; *name != NULL; name++) {
        if (has_name(entry, *name)) {
            return true;
        }
    }
    return false;
}

/* Remembers an option for the children, together with its copy under COPY_PREFIX. */
static void keep_option(const char *entry)
{
    const char *value = strchr(entry, '=') + 1;
    int name_length = (int)(value - 1 - entry);
    char path[PATH_SIZE], *copy;

    /* Expand ~/ now, because the child may have another HOME. */
    if (value[0] == '~' && typed_path(value, strlen(value), path)) {
        value = path;
    }
    if (asprintf(&copy, COPY_PREFIX "%.*s=%s", name_length, entry, value) >= 0) {
        kept[n_kept++] = (struct variable){copy + strlen(COPY_PREFIX), copy};
    }
}

/* Remembers how a child is to preload this library. LD_PRELOAD cannot hold a path with a space, so such a directory
 * goes into LD_LIBRARY_PATH. */
static void keep_library(const char *path)
{
    const char *name = patterns_file_name(path);

    lists[PRELOAD].item = path;
    if (name != path && strchr(path, ' ') != NULL) {
        lists[PRELOAD].item = name;
        lists[LIBRARY_PATH].item = strndup(path, (size_t)(name - 1 - path));
    }
}

/* Saves the library's path and dust's variables before the program can change its environment. */
__attribute__((constructor(AFTER_PROGRAM_FACTS))) static void remember(void)
{
    Dl_info self;

    if (program.command == NULL || dladdr(kept, &self) == 0) {
        return;
    }
    if (program.has_view && data_scope_is_set()) {
        return;
    }
    keep_library(self.dli_fname);
    for (char **entry = program.environment; *entry != NULL && n_kept < KEPT_MAX; entry++) {
        if (has_prefix(*entry, "LIBDUST_RUN_") || has_name(*entry, FENCING_VARIABLE)) {
            kept[n_kept++] = (struct variable){*entry, NULL};
        } else if (is_option(*entry)) {
            keep_option(*entry);
        }
    }
}

/* ---- what a child lacks ---- */

static bool is_command(const char *file)
{
    return file != NULL && (strcmp(patterns_file_name(file), "dust") == 0 || strcmp(file, program.command) == 0);
}

/* Returns whether dust's item is missing from the child's value of this list. */
static bool lacks_item(char *const given[], const struct list *list)
{
    if (list->item == NULL) {
        return false;
    }
    for (const char *rest = value_in(given, list->name); rest != NULL && *rest != '\0';) {
        size_t n = strcspn(rest, list->separators);

        if (n == strlen(list->item) && has_prefix(rest, list->item)) {
            return false;
        }
        rest += n + strspn(rest + n, list->separators);
    }
    return true;
}

/* Decides whether the child gets this remembered variable. child_environment.h explains the exceptions. */
static bool is_to_add(const struct changes *c, const struct variable *variable)
{
    if (c->is_command && !has_name(variable->entry, FENCING_VARIABLE)) {
        return false;
    }
    if (c->has_patterns && variable->copy != NULL) {
        return false;
    }
    return value_in(c->given, variable->entry) == NULL;
}

static bool has_copy(char *const given[], const char *entry)
{
    for (; *given != NULL; given++) {
        if (has_prefix(*given, COPY_PREFIX) && strcmp(*given + strlen(COPY_PREFIX), entry) == 0) {
            return true;
        }
    }
    return false;
}

/* Decides whether an entry is left out: an added option that must not reach the `dust` command, or a list that is
 * replaced by a longer one. */
static bool is_to_remove(const struct changes *c, const char *entry)
{
    if (c->is_command) {
        return has_prefix(entry, COPY_PREFIX) || (is_option(entry) && has_copy(c->given, entry));
    }
    for (size_t i = 0; i < LISTS; i++) {
        if (c->extends[i] && has_name(entry, lists[i].name)) {
            return true;
        }
    }
    return false;
}

/* Fills in what has to change in the child's environment. Returns false if that stays as it is. */
static bool find_changes(struct changes *c, const char *file)
{
    const char *patterns = value_in(c->given, "DUST_DB");
    bool has_any = false;

    /* dust itself passes program.environment to its helpers, and an empty DUST_DB asks for a child without dust. */
    if (n_kept == 0 || c->given == program.environment || (patterns != NULL && patterns[0] == '\0')) {
        return false;
    }
    c->has_patterns = patterns != NULL;
    c->is_command = is_command(file);
    if (c->is_command) {
        return true;
    }
    for (size_t i = 0; i < LISTS; i++) {
        c->extends[i] = lacks_item(c->given, &lists[i]);
        has_any = has_any || c->extends[i];
    }
    for (size_t i = 0; i < n_kept && !has_any; i++) {
        has_any = is_to_add(c, &kept[i]);
    }
    return has_any;
}

/* ---- the new environment: its entries, and then the text of the extended lists ---- */

static size_t entries_needed(const struct changes *c)
{
    size_t n = 0;

    while (c->given[n] != NULL) {
        n++;
    }
    return n + 2 * n_kept + LISTS + 1;
}

static const char *own_items(const struct changes *c, const struct list *list)
{
    const char *value = value_in(c->given, list->name);

    return value != NULL ? value : "";
}

static size_t text_needed(const struct changes *c)
{
    size_t bytes = 0;

    for (size_t i = 0; i < LISTS; i++) {
        if (c->extends[i]) {
            bytes += strlen(lists[i].name) + strlen(lists[i].item) + strlen(own_items(c, &lists[i])) + sizeof "=:";
        }
    }
    return bytes;
}

/* Returns the byte after the entry. */
static char *write_list(char *text, const struct list *list, const char *own)
{
    text = stpcpy(text, list->name);
    text = stpcpy(text, "=");
    text = stpcpy(text, list->item);
    if (own[0] != '\0') {
        text = stpcpy(text, ":");
        text = stpcpy(text, own);
    }
    return text + 1;
}

/* Writes the child's environment to `next`: the given entries that stay, the extended lists, and the added
 * variables. */
static void fill(struct child_environment *child, const struct changes *c, char **next)
{
    char *text = (char *)(next + entries_needed(c));

    child->entries = next;
    for (char *const *entry = c->given; *entry != NULL; entry++) {
        if (!is_to_remove(c, *entry)) {
            *next++ = *entry;
        }
    }
    child->added = next;
    for (size_t i = 0; i < LISTS; i++) {
        if (c->extends[i]) {
            *next++ = text;
            text = write_list(text, &lists[i], own_items(c, &lists[i]));
        }
    }
    for (size_t i = 0; i < n_kept; i++) {
        if (!is_to_add(c, &kept[i])) {
            continue;
        }
        *next++ = kept[i].entry;

        /* The copy lets a later exec of the `dust` command recognise the option as added, and remove it. */
        if (kept[i].copy != NULL && !has_copy(c->given, kept[i].entry)) {
            *next++ = kept[i].copy;
        }
    }
    *next = NULL;
}

static void unmap(void)
{
    void *start = mapping.start;
    int saved = errno;

    mapping.start = NULL;
    if (start != NULL) {
        munmap(start, mapping.bytes);
    }
    errno = saved;
}

/* Builds a child's environment from the given one and what that lacks of dust's. If nothing changes, the given one is
 * used as it is. */
bool child_environment_init(struct child_environment *child, const char *file, char *const given[])
{
    static char *const empty[] = {NULL};
    struct changes c = {.given = given != NULL ? given : empty};
    void *room = (void *)child->room;
    size_t bytes;

    *child = (struct child_environment){.entries = given};
    if (!find_changes(&c, file)) {
        return true;
    }
    bytes = entries_needed(&c) * sizeof(char *) + text_needed(&c);

    /* Use mmap, because malloc is not safe after vfork(). An earlier exec after vfork() may have left a mapping. */
    if (bytes > sizeof child->room) {
        unmap();
        room = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        if (room == MAP_FAILED) {
            return false;
        }
        mapping.bytes = bytes;
        mapping.start = room;
        child->is_mapped = true;
    }
    fill(child, &c, (char **)room);
    return true;
}

void child_environment_deinit(struct child_environment *child)
{
    if (child->is_mapped) {
        unmap();
    }
}
