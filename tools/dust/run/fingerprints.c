#include "tools/dust/run/fingerprints.h"

#include <fnmatch.h>
#include <poll.h>
#include <sodium.h>
#include <stdio.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "raft/identity/key.h"
#include "tools/dust/common/fingerprint_list.h"
#include "tools/dust/host/own_start.h"
#include "tools/dust/host/service_manager.h"
#include "tools/dust/run/file_digest.h"
#include "tools/dust/run/named_files.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/thread.h"
#include "vfs/util/tree.h"

#define FIRST_LOOK_MS 1000 /* the program's start goes first */
#define LOOK_MS 5000
#define DIRECTORY_DEPTH 4U
#define DIRECTORY_FILES_MAX 1000U
#define CUT_LINE "X" FINGERPRINT_ANY "\n"

static const struct launch_plan *plan; /* NULL: there is nothing to publish */

struct survey {
    struct keys keys;
    char list[FINGERPRINTS_SIZE], details[FINGERPRINTS_SIZE];
    bool is_cut;
    struct digest directory; /* of the one that is being walked */
    unsigned n_files;
};

/* ---- the list ---- */

/* A pattern also covers what is in a directory that it matches. */
static bool may_differ(const char *name)
{
    const struct selection *patterns = &plan->host.request->may_differ;

    for (unsigned i = 0; i < patterns->n; i++) {
        if (fnmatch(patterns->items[i], name, FNM_LEADING_DIR) == 0 || path_below(patterns->items[i], name) != NULL) {
            return true;
        }
    }
    return false;
}

static bool append(char list[FINGERPRINTS_SIZE], const char *line)
{
    size_t n = strlen(list);

    if (n + strlen(line) + strlen(CUT_LINE) >= FINGERPRINTS_SIZE) {
        return false;
    }
    memcpy(list + n, line, strlen(line) + 1);
    return true;
}

static void add_line(struct survey *s, enum fingerprint_kind kind, const char *value, const char *name)
{
    const struct fingerprint same = {.kind = kind, .name = name, .name_length = (int)strlen(name)};
    char *list = kind == FINGERPRINT_DETAIL ? s->details : s->list;
    char line[PATH_MAX + FINGERPRINT_LENGTH + 3];

    snprintf(line, sizeof line, "%c%s%s\n", kind, value, name);
    if (strchr(name, '\n') == NULL && fingerprint_find(list, &same) == NULL && !append(list, line)) {
        s->is_cut = s->is_cut || kind != FINGERPRINT_DETAIL;
    }
}

static void add(struct survey *s, enum fingerprint_kind kind, struct digest d, const char *name)
{
    char value[FINGERPRINT_LENGTH + 1];
    struct digest keyed;

    crypto_generichash(keyed.bytes, sizeof keyed.bytes, d.bytes, sizeof d.bytes, s->keys.key[0].secret, KEY_BYTES);
    sodium_bin2hex(value, sizeof value, keyed.bytes, FINGERPRINT_LENGTH / 2);
    add_line(s, kind, name[0] != '\0' && may_differ(name) ? FINGERPRINT_ANY : value, name);
}

/* ---- what is in it ---- */

static struct digest digest_of_words(char *const *words)
{
    struct digest all = {0};

    for (; *words != NULL; words++) {
        all = digest_join(all, digest_of_text(*words));
    }
    return all;
}

static void add_program(struct survey *s)
{
    const char *path = plan->program.path;
    struct stat st;

    if (stat(path, &st) != 0 || !S_ISREG(st.st_mode) || access(path, X_OK) != 0) {
        add_line(s, FINGERPRINT_PROGRAM, FINGERPRINT_MISSING, path);
    } else {
        add(s, FINGERPRINT_PROGRAM, digest_of_file(path, &st), path);
    }
}

static enum tree_step add_inner_file(void *survey, const char *path, enum tree_kind kind)
{
    struct survey *s = survey;
    struct stat st;

    if (may_differ(path) || !named_files_counts_inside(path)) {
        return TREE_NEXT;
    }
    if (kind == TREE_DIRECTORY) {
        return TREE_ENTER;
    }
    if (stat(path, &st) == 0 && S_ISREG(st.st_mode)) {
        struct digest d = digest_of_file(path, &st);

        s->directory = digest_join(s->directory, digest_join(digest_of_text(path), d));
        add(s, FINGERPRINT_DETAIL, d, path);
    }
    return ++s->n_files < DIRECTORY_FILES_MAX ? TREE_NEXT : TREE_STOP;
}

static void add_named_file(void *survey, const char *name, const struct stat *st)
{
    struct survey *s = survey;

    if (S_ISREG(st->st_mode)) {
        add(s, FINGERPRINT_FILE, digest_of_file(name, st), name);
        return;
    }
    s->directory = (struct digest){0};
    s->n_files = 0;
    (void)tree_walk(name, DIRECTORY_DEPTH, add_inner_file, s);
    add(s, FINGERPRINT_FILE, s->directory, name);
}

static void add_variables(struct survey *s)
{
    char name[NAME_MAX + 1];

    for (const char *const *variable = named_files_variables(); *variable != NULL; variable++) {
        snprintf(name, sizeof name, "%.*s", (int)strcspn(*variable, "="), *variable);
        add(s, FINGERPRINT_VARIABLE, digest_of_text(*variable), name);
    }
}

static void add_details(struct survey *s)
{
    char line[PATH_MAX + 1];
    bool fits = true;

    for (const char *details = s->details; fits && list_next(&details, line);) {
        memcpy(line + strlen(line), "\n", sizeof "\n");
        fits = append(s->list, line);
    }
}

static void publish(void)
{
    static struct survey s;
    struct utsname machine;

    s = (struct survey){.is_cut = false};
    if (keys_load(DATA_DIR(plan->files->first), &s.keys, NULL) != DUST_OK || s.keys.n == 0 || uname(&machine) != 0) {
        return;
    }
    add(&s, FINGERPRINT_KEY, digest_of_text(""), "");
    add(&s, FINGERPRINT_ARCHITECTURE, digest_of_text(machine.machine), "");
    add(&s, FINGERPRINT_COMMAND, digest_of_words(plan->program.words), "");
    add_program(&s);
    if (service_manager_unit() != NULL) {
        add_line(&s, FINGERPRINT_UNIT, FINGERPRINT_ANY, service_manager_unit());

        /* Outside a unit, each machine's command line is written by itself, and often has its own address. */
        add(&s, FINGERPRINT_VARIABLE, digest_of_words(plan->program.words), "ExecStart");
    }
    named_files_visit(add_named_file, &s);
    add_variables(&s);
    if (s.is_cut) {
        memcpy(s.list + strlen(s.list), CUT_LINE, sizeof CUT_LINE);
    } else {
        add_details(&s);
    }
    sodium_memzero(&s.keys, sizeof s.keys);
    (void)own_start_publish(FINGERPRINTS_VALUE, s.list);
}

/* ---- the thread ---- */

static void *keep_publishing(void *unused)
{
    for (poll(NULL, 0, FIRST_LOOK_MS);; poll(NULL, 0, LOOK_MS)) {
        publish();
    }
    return unused;
}

void fingerprints_prepare(const struct launch_plan *given)
{
    const struct request *r = given->host.request;
    bool is_server = !r->no_wait && (r->restart || r->health != NULL);

    if (given->files != NULL && is_server && r->command->id == COMMAND_RUN) {
        plan = given;
        named_files_begin(plan);
    }
}

void fingerprints_start(void)
{
    pthread_t thread;

    if (plan != NULL && thread_begin(&thread, keep_publishing, NULL) == 0) {
        pthread_detach(thread);
    }
}
