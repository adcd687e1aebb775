#include "tools/dust/setup/inspection.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/open_files.h"
#include "tools/dust/common/processes.h"
#include "tools/dust/common/text.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/settings.h"
#include "tools/dust/setup/dialog.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/tree.h"

#define DEPTH_MAX 100U

/* The databases that processes have open. The lists have ", " after each path. */
struct survey {
    const char *data;
    pid_t pid;
    bool is_service; /* that process is the unit's */
    const char *inside, *outside;
    const char *stranger; /* a sentence about another process with a database inside, or NULL */
};

/* Returns whether the descriptor `link` is the plain database at `path`. A process in a container may have the same
 * path for another file. */
static bool is_database(const char *link, const char *path)
{
    struct stat opened, named;

    return stat(link, &opened) == 0 && S_ISREG(opened.st_mode) && stat(path, &named) == 0 &&
           opened.st_dev == named.st_dev && opened.st_ino == named.st_ino && names_is_plain_database(path);
}

static void add_once(const char **list, const char *path)
{
    if (strstr(*list, formatted("%s, ", path)) == NULL) {
        *list = formatted("%s%s, ", *list, path);
    }
}

/* The mode of a descriptor's link says how the file was opened. */
static bool is_open_for_writing(const char *link)
{
    struct stat st;

    return lstat(link, &st) == 0 && (st.st_mode & S_IWUSR) != 0;
}

/* Adds one open file of the process to the survey, if it is a database of the service or lies in the data directory. */
static bool note_file(void *ctx, const char *link, const char *path)
{
    struct survey *s = ctx;
    bool is_inside = s->data != NULL && path_below(s->data, path) != NULL;

    if (path[0] != '/' || !(is_inside || s->is_service) || !is_database(link, path)) {
        return true;
    }
    if (!s->is_service) {
        s->stranger = formatted("process %d has %s open", (int)s->pid, path);
    } else if (is_inside) {
        add_once(&s->inside, path);
    } else if (is_open_for_writing(link)) {
        add_once(&s->outside, path);
    }
    return true;
}

/* Looks through the open files of all processes, to learn which databases the service and others use. */
static struct survey survey_processes(const struct installation *in)
{
    struct survey s = {.data = installation_data(in), .inside = "", .outside = ""};
    char unit[NAME_MAX + 1];

    for (struct dir_reader d = {.stream = opendir("/proc")}; dir_read(&d, true);) {
        s.pid = (pid_t)strtol(d.name, NULL, 10);
        if (s.pid > 0) {
            s.is_service = in->unit.name != NULL && process_unit(s.pid, unit) && strcmp(unit, in->unit.name) == 0;
            open_files_visit(s.pid, note_file, &s);
        }
    }
    return s;
}

static const char *without_last_comma(const char *list)
{
    return formatted("%.*s", (int)(strlen(list) - strlen(", ")), list);
}

static enum tree_step stop_at_database(void *found, const char *path, enum tree_kind kind)
{
    if (kind == TREE_FILE && (names_is_member(path) || names_is_plain_database(path))) {
        *(const char **)found = formatted("%s", path);
        return TREE_STOP;
    }
    return path_is_in_state(path) || is_directory_of_copies(path) ? TREE_NEXT : TREE_ENTER;
}

/* NULL: there is none. */
static const char *find_database(const char *directory)
{
    const char *found = NULL;

    tree_walk(directory, DEPTH_MAX, stop_at_database, (void *)&found);
    return found;
}

static int check_no_member(const char *data)
{
    char first[REAL_PATH_SIZE];

    if (members_in_directory(data, first) != 0 || directory_member_above(formatted("%s/x", data), first)) {
        return complain(EXIT_FAILED,
            "%s belongs to a member of dust already, and `dust setup` is for plain SQLite. To begin again, stop that "
            "member and run `dust leave %s`",
            data, quoted(data));
    }
    return EXIT_OK;
}

/* Checks --data against the databases that processes have open, so that dust will see the application's writes. */
int inspect_first_machine(const struct installation *in)
{
    struct survey s = survey_processes(in);
    struct stat st;

    if (s.data == NULL) {
        return complain(EXIT_USAGE, "add --data DIR on the machine that has the data, or --invitation - on another%s",
            s.outside[0] != '\0' ? formatted(". The service has %s open", without_last_comma(s.outside)) : "");
    }
    if (stat(s.data, &st) != 0 || !S_ISDIR(st.st_mode)) {
        return complain(EXIT_FAILED, "%s is not a directory. Give --data the one with the application's data", s.data);
    }

    /* If all of the service's databases lie outside, --data is wrong. If only some do, a warning is enough. */
    if (s.outside[0] != '\0' && s.inside[0] == '\0') {
        return complain(EXIT_FAILED, "the service uses %s, and no database in %s. Give --data the directory above that",
            without_last_comma(s.outside), s.data);
    }
    if (s.stranger != NULL) {
        return complain(EXIT_FAILED, "%s, and dust would not see its writes. Stop it, and from now on start it %s",
            s.stranger,
            in->unit.name != NULL ? "with `dust exec`. If it is a unit, run this `dust setup` for that one afterwards"
                                  : "under dust");
    }
    if (s.outside[0] != '\0') {
        log_warning(
            "the service also writes %s, outside %s. A failover loses that", without_last_comma(s.outside), s.data);
    }
    if (s.inside[0] != '\0') {
        print_line("The service uses %s.", without_last_comma(s.inside));
    }
    return check_no_member(s.data);
}

/* Refuses to join with a directory that has a database or a member, and prints the command that moves a database
 * aside. */
int inspect_joining_machine(const struct installation *in)
{
    const char *data = installation_data(in), *database = find_database(data);
    const char *aside = quoted(formatted("%s.before-dust", data));
    const char *stop =
        in->unit.name != NULL && !in->only_votes ? formatted("systemctl stop %s && ", quoted(in->unit.name)) : "";
    int rv = check_no_member(data);

    if (rv != EXIT_OK || database == NULL) {
        return rv;
    }
    complain(EXIT_FAILED,
        "this machine has a database of its own, %s, but is to get the cluster's data. Move its data aside, and run "
        "`dust setup` again:",
        database);

    /* The command leaves the directory itself, because it may be a mount point, and has the right owner. */
    fprintf(stderr, "    %smkdir %s && find %s -mindepth 1 -maxdepth 1 -exec mv -t %s {} +\n", stop, aside,
        quoted(data), aside);
    return EXIT_FAILED;
}
