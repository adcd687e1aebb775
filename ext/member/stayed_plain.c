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
#include "vfs/paths/data_dir.h"
#include "vfs/paths/patterns.h"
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

/* Looks for `text` in /proc/PID/NAME, whose items end with `end`. Returns the number after it, or 0 if there is none.
 * Returns -1 without the text. */
static long find_in_process(long pid, const char *name, char end, const char *text)
{
    char path[64], *item = NULL;
    size_t size = 0;
    long number = -1;
    FILE *file;

    snprintf(path, sizeof path, "/proc/%ld/%s", pid, name);
    file = fopen(path, "re");
    if (file == NULL) {
        return -1;
    }
    while (number < 0 && getdelim(&item, &size, end, file) > 0) {
        const char *found = strstr(item, text);

        number = found != NULL ? labs(strtol(found + strlen(text), NULL, 10)) : -1;
    }
    free(item);
    fclose(file);
    return number;
}

/* Has this process inherited the variables from one that has loaded dust? */
static bool is_child_of_program(const struct plain_note *note)
{
    const char *variable = note->patterns[0] != '\0' ? "DUST_DB=" : "DUST_BIND=";

    for (long pid = getppid(); pid > 0; pid = find_in_process(pid, "status", '\n', "PPid:")) {
        if (find_in_process(pid, "environ", '\0', variable) >= 0 &&
            find_in_process(pid, "maps", '\n', "/libdust.") >= 0) {
            return true;
        }
    }
    return false;
}

__attribute__((destructor)) static void say(void)
{
    struct plain_note *note = current;

    if (note == NULL || note->pid != getpid() || is_settled) {
        return;
    }
    if (matches_visit_members(note->patterns, REACH_PATTERNS, is_described_and_in_use, note) ||
        (!note->is_typo && is_child_of_program(note))) {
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
