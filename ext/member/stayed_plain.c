#include "ext/member/stayed_plain.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/identity/matches.h"
#include "raft/identity/member.h"
#include "raft/util/address_input.h"
#include "vfs/util/data_dir.h"
#include "vfs/util/patterns.h"
#include "vfs/util/thread.h"

#define TYPO_WAIT_MS 2000

struct plain_note {
    pid_t pid;
    time_t noted_s;
    bool is_typo;
    struct address bind; /* zeros if there is none */
    char patterns[4 * PATH_SIZE], text[2 * PATH_SIZE];
};

static struct plain_note notes[2]; /* by is_typo; each is written once, before `current` points to it */
static _Atomic(struct plain_note *) current;
static atomic_bool is_settled;

/* The host lock is not asked, because closing its file would release it if another thread has just taken it. */
static bool is_described_and_in_use(void *ctx, const char *path)
{
    const struct plain_note *note = ctx;
    struct member self;
    struct stat st;

    if (member_load(DATA_DIR(path), &self, NULL) != DUST_OK ||
        (note->bind.port != 0 && strcmp(self.bind, note->bind.text) != 0)) {
        return false;
    }
    return access(DATA_FILE(path, DATA_SOCKET), F_OK) == 0 ||
           (stat(DATA_FILE(path, DATA_MEMBER), &st) == 0 && st.st_mtime > note->noted_s);
}

/* Copies the first line of /proc/PID/NAME that has `text`. Returns false if there is none. */
static bool find_line(long pid, const char *name, const char *text, char line[PATH_SIZE])
{
    bool is_found = false;
    FILE *file;

    snprintf(line, PATH_SIZE, "/proc/%ld/%s", pid, name);
    file = fopen(line, "re");
    while (file != NULL && !is_found && fgets(line, PATH_SIZE, file) != NULL) {
        is_found = strstr(line, text) != NULL;
    }
    if (file != NULL) {
        fclose(file);
    }
    return is_found;
}

static bool has_ancestor_with_dust(void)
{
    char line[PATH_SIZE];
    long pid = getppid();

    while (pid > 0 && !find_line(pid, "maps", "/libdust.", line)) {
        pid = find_line(pid, "status", "PPid:\t", line) ? strtol(line + strlen("PPid:"), NULL, 10) : 0;
    }
    return pid > 0;
}

__attribute__((destructor)) static void say(void)
{
    struct plain_note *note = current;

    if (note == NULL || note->pid != getpid() || is_settled) {
        return;
    }
    if (matches_visit_members(note->patterns, REACH_PATTERNS, is_described_and_in_use, note) ||
        (!note->is_typo && has_ancestor_with_dust())) {
        return;
    }
    if (!atomic_exchange(&is_settled, true)) {
        (void)dprintf(STDERR_FILENO, "%s\n", note->text);
    }
}

static bool is_any(void *unused, const char *path)
{
    (void)unused, (void)path;
    return true;
}

/* A server may never exit. But if DUST_DB names a member, the server may yet open that. */
static void *say_later(void *unused)
{
    poll(NULL, 0, TYPO_WAIT_MS);
    if (!matches_visit_members(current->patterns, REACH_PATTERNS, is_any, NULL)) {
        say();
    }
    return unused;
}

void stayed_plain_note(const char *path, const char *why, const char *list, const char *bind, bool is_typo)
{
    static atomic_bool is_taken[2];
    struct plain_note *note = &notes[is_typo], *none = NULL;
    pthread_t thread;

    if (is_settled || atomic_exchange(&is_taken[is_typo], true)) {
        return;
    }
    note->pid = getpid();
    note->noted_s = time(NULL);
    note->is_typo = is_typo;
    (void)address_read(bind != NULL ? bind : "", &note->bind, NULL);
    (void)patterns_add_absolute(list != NULL ? list : "", note->patterns, sizeof note->patterns);
    snprintf(note->text, sizeof note->text, "dust: %s is not replicated, because %s", path, why);
    if (!is_typo) {
        atomic_compare_exchange_strong(&current, &none, note);
        return;
    }
    current = note;
    if (thread_begin(&thread, say_later, NULL) == 0) {
        pthread_detach(thread);
    }
}

void stayed_plain_settle(void)
{
    is_settled = true;
}
