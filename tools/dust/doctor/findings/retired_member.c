#include "tools/dust/doctor/findings/retired_member.h"

#include <stdio.h>

#include "raft/identity/member.h"
#include "raft/identity/root.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/shell_word.h"
#include "tools/dust/doctor/findings/exam.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/tree.h"

static bool load_retired(const char *first, struct member *out)
{
    return member_load(DATA_DIR(first), out, NULL) == DUST_OK && out->retired;
}

bool is_retired_member(const char *path)
{
    char first[REAL_PATH_SIZE];
    struct member self;

    return load_retired(first_database(path, first), &self);
}

/* If the member is retired, adds a finding that says how to join the recovered cluster. */
bool findings_of_retired_member(const char *path, const char *first, struct findings *out)
{
    struct finding f = {.level = FINDING_CRITICAL, .check = CHECK_OFFLINE};
    struct member self;

    if (!load_retired(first, &self)) {
        return false;
    }
    f.problem = say("This member is retired, because a recovered cluster has replaced its own");
    if (self.has_later_commits) {
        f.problem = say("%z. It has commits that the recovered cluster lacks, in %s", f.problem, path);
    }
    f.advice = say("To join the recovered cluster, stop what has this member open, run the command below, and then "
                   "start your usual `dust run` or `dust serve` with --join. This %s, and deletes nothing:",
        self.has_later_commits ? "saves those commits in plain databases" : "sets the member's files aside");
    f.command = say("dust recover --in-place %z", shell_word(path));
    findings_add(out, f);
    return true;
}

static void add_old_commits(const char *set_aside, const char *name, struct findings *out)
{
    char saved[2 * PATH_SIZE];

    snprintf(saved, sizeof saved, "%s/%s", set_aside, name);
    findings_add(out,
        (struct finding){FINDING_WARNING, CHECK_OLD_COMMITS, 0,
            say("Before it joined, this machine had commits that the recovered cluster lacks. They are in %s", saved),
            say("That has the old cluster's databases as plain SQLite files, and its other files. Copy what you need "
                "into the application, and then delete the directory or move it away. To list it:"),
            say("find %z ! -type d", shell_word(saved))});
}

/* Adds a finding for each set of commits that was set aside when this machine joined a recovered cluster. */
void findings_of_old_commits(const char *first, struct findings *out)
{
    char set_aside[PATH_SIZE + sizeof SET_ASIDE_NAME];
    struct root root;

    if (root_load(first, &root, NULL) != DUST_OK) {
        return;
    }
    snprintf(set_aside, sizeof set_aside, "%s/" SET_ASIDE_NAME, root.dir);
    for (struct dir_reader d = {.stream = opendir(set_aside)}; dir_read(&d, true);) {
        if (strncmp(d.name, OLD_COMMITS_NAME, strlen(OLD_COMMITS_NAME)) == 0) {
            add_old_commits(set_aside, d.name, out);
        }
    }
}
