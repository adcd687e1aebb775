#include "tools/dust/run/pause/lost_state.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>

#include "raft/identity/database_name.h"
#include "raft/identity/member.h"
#include "raft/identity/user_key.h"
#include "tools/dust/cli/greeting.h"
#include "tools/dust/cli/member_options.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/former_content.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/put_back.h"
#include "tools/dust/restore/port_keeper.h"
#include "tools/dust/restore/restored.h"
#include "tools/dust/run/pause/comparison.h"
#include "tools/dust/run/pause/found_copy.h"
#include "tools/dust/run/pause/left_databases.h"
#include "tools/dust/run/pause/other_voters.h"
#include "tools/dust/run/pause/reopen.h"
#include "vfs/format/lineage.h"
#include "vfs/util/tree.h"

#define VARIABLE                                                                                                       \
    "LIBDUST_LOST_STATE" /* REJOINED; FOUNDING; or the cluster's id, and the fields of struct pause_peers */
#define DIRECTORY_VARIABLE "LIBDUST_WORKING_DIRECTORY"
#define KEY_VARIABLE "DUST_KEYFILE"
#define SET_ASIDE_STATE "state-of-dust"
#define REJOINED "rejoined"
#define FOUNDING "founding"
#define ADDED_VARIABLES 5U
#define VARIABLE_SIZE (2 * PAUSE_TEXT_SIZE + 128)
#define LOOK_MS 50

static struct {
    char **argv, **environment; /* the added variables come first */
    char program[PATH_MAX], directory[VARIABLE_SIZE];
    sigset_t blocked, ignored;
    char inherited[VARIABLE_SIZE], passed_on[VARIABLE_SIZE];
} start = {.passed_on = VARIABLE "=unknown"};

/* ---- restarting ---- */

static char **copy_list(char **list, size_t n_before)
{
    size_t n = 0;
    char **copy;

    while (list[n] != NULL) {
        n++;
    }
    copy = calloc(n_before + n + 1, sizeof *copy);
    for (size_t i = 0; copy != NULL && i < n; i++) {
        copy[n_before + i] = strdup(list[i]);
    }
    return copy != NULL ? copy + n_before : NULL;
}

/* `text` has to stay valid. */
static void add_variable(char *text)
{
    if (start.environment != NULL) {
        *--start.environment = text;
    }
}

static void exit_in_order(int number)
{
    (void)number;
    _exit(EXIT_OK);
}

static void do_nothing(int number)
{
    (void)number;
}

/* The working directory may be the very one that the operator is replacing, so it is found again by its path. */
static void keep_working_directory(void)
{
    const char *inherited = getenv(DIRECTORY_VARIABLE);
    char path[PATH_MAX] = ".";

    while (inherited != NULL && chdir(inherited) != 0 && errno == ENOENT) {
        poll(NULL, 0, LOOK_MS);
    }
    if (inherited == NULL) {
        (void)!getcwd(path, sizeof path);
    }
    snprintf(start.directory, sizeof start.directory, DIRECTORY_VARIABLE "=%s", inherited != NULL ? inherited : path);
    unsetenv(DIRECTORY_VARIABLE);
}

/* Did a restart add this key, and not the operator? It is for that one start, because what is set aside does not last. */
static bool is_set_aside_key(const char *path)
{
    return path != NULL && strstr(path, "/" SET_ASIDE_STATE) != NULL;
}

static char **copy_environment(void)
{
    char **copy = copy_list(environ, ADDED_VARIABLES);

    for (char **entry = copy; entry != NULL && *entry != NULL; entry++) {
        if (strncmp(*entry, KEY_VARIABLE "=", strlen(KEY_VARIABLE "=")) == 0 && is_set_aside_key(*entry)) {
            *entry = *copy++; /* the order does not matter */
        }
    }
    return copy;
}

void lost_state_init(char **argv)
{
    const char *inherited = getenv(VARIABLE);

    snprintf(start.inherited, sizeof start.inherited, "%s", inherited != NULL ? inherited : "");
    unsetenv(VARIABLE);
    keep_working_directory();
    start.argv = copy_list(argv, 0);
    start.environment = copy_environment();
    add_variable(start.passed_on);
    add_variable(start.directory);
    (void)!realpath("/proc/self/exe", start.program);
    pthread_sigmask(SIG_BLOCK, NULL, &start.blocked);
    for (int number = 1; number <= SIGSYS; number++) {
        struct sigaction action;

        if (sigaction(number, NULL, &action) == 0 && action.sa_handler == SIG_IGN) {
            sigaddset(&start.ignored, number);
        }
    }
}

/* The program inherits the signals' state, so the new process gets that of the first. */
_Noreturn void lost_state_restart(void)
{
    for (int number = 1; number <= SIGSYS; number++) {
        struct sigaction action;

        if (sigismember(&start.ignored, number)) {
            signal(number, SIG_IGN);
        } else if (sigaction(number, NULL, &action) == 0 && action.sa_handler == SIG_IGN) {
            signal(number, do_nothing); /* exec resets a handler, and until then other threads may still get SIGPIPE */
        }
    }
    pthread_sigmask(SIG_SETMASK, &start.blocked, NULL);
    if (start.argv != NULL && start.environment != NULL) {
        execve(start.program, start.argv, start.environment);
    }
    _exit(EXIT_MEMBER_FAILED);
}

void lost_state_remember(const char *first, const struct pause_record *record)
{
    const struct pause_peers *peers = &record->peers;
    struct member self = {.id = 0};
    char cluster[VID_HEX_SIZE];

    (void)member_load(DATA_DIR(first), &self, NULL);
    snprintf(start.passed_on, sizeof start.passed_on, VARIABLE "=%s %d %s %s", vid_hex(&self.cluster, cluster),
        peers->others_have_majority != 0, peers->bind, peers->others);
}

bool lost_state_has_rejoined(void)
{
    return strcmp(start.inherited, REJOINED) == 0;
}

/* ---- waiting ---- */

struct loss {
    const struct request *r;
    char first[PAUSE_TEXT_SIZE], aside[PATH_MAX];
    struct vid cluster; /* zeros if it is not known */
    bool knows_peers;
    bool goes_on;   /* it was a cluster of one whose databases were replaced, so it waits only if something is wrong */
    bool needs_log; /* … and one of them may lack commits */
    struct pause_peers peers;
    enum put_back put_back;
    struct outside_record outside; /* if that has found a put-back */
    struct other_voters voters;
    struct resume_request request;
    struct err e;
};

static bool is_founding(void)
{
    return strcmp(start.inherited, FOUNDING) == 0;
}

static bool has_lost_state_while_running(void)
{
    return start.inherited[0] != '\0' && !lost_state_has_rejoined() && !is_founding();
}

static bool goes_by_outside_record(const struct loss *l)
{
    return l->put_back != PUT_BACK_NONE && !has_lost_state_while_running();
}

/* A cluster of one goes on unasked, unless the copy is of a member that has others. */
static void take_peers_from_outside(struct loss *l)
{
    struct member copied = {.id = 0};
    bool has_member = member_load(DATA_DIR(l->first), &copied, NULL) == DUST_OK;

    /* A copy from a later cluster shows that the application has moved away, and its archive with it. */
    bool has_moved_on = has_member && lineage_continues(&copied.cluster, &l->outside.cluster);

    l->knows_peers = true;
    l->peers = l->outside.peers;
    l->goes_on = l->peers.others[0] == '\0' && (!has_member || member_is_alone(&copied));
    l->cluster = l->outside.may_continue && !has_moved_on ? l->outside.cluster : (struct vid){{0}};
}

/* The former process knows best, and then the outside record. A record in the directory may come from another machine, or be a
 * backup that is being tried out, so it counts only at its own address. */
static void find_peers(struct loss *l)
{
    struct pause_record record;
    struct member self;
    char cluster[VID_HEX_SIZE], majority;

    if (sscanf(start.inherited, "%32s %c %4095s %4095s", cluster, &majority, l->peers.bind, l->peers.others) >= 3) {
        (void)vid_parse(&l->cluster, cluster);
        l->peers.others_have_majority = majority == '1';
        l->knows_peers = true;
        return;
    }
    if (goes_by_outside_record(l)) {
        take_peers_from_outside(l);
        return;
    }
    if (member_load(DATA_DIR(l->first), &self, NULL) == DUST_OK) {
        l->cluster = self.cluster;
    }
    if (pause_record_load(l->first, &record, NULL) == DUST_OK) {
        l->knows_peers =
            l->r->bind == NULL || strcmp(l->r->bind, record.peers.bind) == 0 || record.peers.others[0] == '\0';
        l->peers = record.peers;
        l->goes_on = record.is_inherited && record.peers.others[0] == '\0';
    }
    pause_record_clear(&record);
}

static bool can_rejoin(const struct loss *l)
{
    return l->knows_peers ? l->peers.others_have_majority != 0 : l->r->join != NULL;
}

static bool check_database(void *loss, const char *path, bool is_state_directory)
{
    struct loss *l = loss;
    char why[CONTENT_FINDING_SIZE], wal[PAUSE_PATH_SIZE];

    /* The pages of a database with a WAL or a journal need not fit together without it. */
    snprintf(wal, sizeof wal, "%s%s", path, paused_is_in_wal_mode(path) ? "-wal" : "-journal");
    if (is_state_directory || !paused_is_database(path) || access(wal, F_OK) == 0 || content_is_sound(path, why)) {
        return true;
    }
    err_set(&l->e, DUST_REFUSED,
        "%s is not a sound SQLite database: %s. Put back a complete copy, and run `dust resume`. To go on as it is, "
        "add `--use directory`",
        path, why);
    return false;
}

static int refuse_without_majority(struct loss *l)
{
    if (goes_by_outside_record(l) && l->outside.n_other_voters < l->outside.majority) {
        return err_set(&l->e, DUST_REFUSED,
            "the other voter is no majority without this one. To take this directory, stop the other machine's "
            "service, run `dust resume --use directory` here, and start that machine with an empty directory. To keep "
            "the cluster's data, run `dust recover --in-place` there, start it, and run `dust resume --use cluster` "
            "here");
    }
    if (goes_by_outside_record(l)) {
        return err_set(&l->e, DUST_REFUSED,
            "only %u of the other voters run with their data, which is no majority. Start the others, and run this "
            "again. If `dust resume` has begun a new cluster on one of them, add `--use cluster`. If they are lost for "
            "good, `--use directory` begins a new cluster here, which they then join with empty directories",
            l->voters.n_running);
    }
    return err_set(&l->e, DUST_REFUSED,
        "this member cannot join its cluster again, because %s. To begin a new cluster with this directory, run `dust "
        "resume --use directory`. Any former members have to be stopped first, and then join with empty directories",
        l->knows_peers ? "the other voters have no majority without it" : "`dust run` has no --join");
}

static int check_directory(struct loss *l)
{
    bool was_alone = l->knows_peers && l->peers.others[0] == '\0';
    const char *directory = l->r->data;
    int rv;

    if (eaccess(directory, W_OK) != 0 && errno == EACCES) {
        return err_set(&l->e, DUST_REFUSED,
            "the application's user may not write to %s. Run `chown -R %u:%u %s`, and `dust resume` again", directory,
            (unsigned)geteuid(), (unsigned)getegid(), directory);
    }
    if (l->request.choice == USE_CLUSTER && !can_rejoin(l) && !l->needs_log) {
        return err_set(&l->e, DUST_REFUSED,
            "this machine has lost the cluster's data, and no majority of other members can send it. Put a backup into "
            "%s, and run `dust resume`. If another member has the data, run `dust recover --in-place` there",
            directory);
    }
    if (l->request.choice != USE_CHECKED) {
        return DUST_OK;
    }
    rv = comparison_check_layout(directory, true, 0, &l->e);
    if (rv == DUST_OK && (was_alone || other_voters_all_wait(&l->voters))) {
        l->e.code = DUST_OK;
        paused_visit(directory, check_database, l);
        return l->e.code;
    }
    return rv != DUST_OK || can_rejoin(l) ? rv : refuse_without_majority(l);
}

static int check_request(struct loss *l)
{
    if (l->request.choice != USE_CLUSTER && l->voters.n_resuming != 0) {
        return err_set(&l->e, DUST_REFUSED,
            "`dust resume` is running on another machine too. Run it on one machine only, and then `dust resume --use "
            "cluster` on the others");
    }
    return check_directory(l);
}

static int move_aside(struct loss *l, const char *path)
{
    char to[PAUSE_PATH_SIZE];

    snprintf(to, sizeof to, "%s/%s", l->aside, patterns_file_name(path));
    if (rename(path, to) != 0 && errno != ENOENT) {
        return err_sys(&l->e, errno, "cannot move %s to %s", path, to);
    }
    return DUST_OK;
}

static enum tree_step move_state_file(void *loss, const char *path, enum tree_kind kind)
{
    struct loss *l = loss;

    (void)kind;
    if (!paused_is_state(path) || strcmp(path, DATA_DIR(l->first)) == 0) {
        return TREE_NEXT;
    }
    return move_aside(l, path) == DUST_OK ? TREE_NEXT : TREE_STOP;
}

/* Leaves only the user's files, with plain databases. A new cluster gets the former one as its origin. */
static int set_state_aside(struct loss *l)
{
    if (!former_content_path(l->first, SET_ASIDE_STATE, l->aside) || mkdir(l->aside, 0700) != 0) {
        return err_sys(&l->e, errno, "cannot create a directory in %s/" FORMER_CONTENT_DIR, l->r->data);
    }
    if (l->request.choice != USE_CLUSTER) {
        found_copy_replay_log(l->r->data, l->first, has_lost_state_while_running(), &l->request);
    }
    paused_strip_labels(l->r->data, &l->request);
    if (tree_walk(l->r->data, 1, move_state_file, l)) {
        return l->e.code;
    }
    if (move_aside(l, DATA_DIR(l->first)) != DUST_OK) {
        return l->e.code;
    }
    return can_rejoin(l) || vid_none(&l->cluster) ? DUST_OK : restored_begin_from(l->first, &l->cluster, &l->e);
}

/* Would a new member get the key in this state directory by itself? */
static bool has_users_key(const char *dir, const char *first)
{
    struct keys stored, own;

    return keys_load(dir, &stored, NULL) == DUST_OK && !keys_allow_network(&stored) &&
           user_key_for(first, NULL, &own, NULL) == DUST_OK && keys_equal(&stored, &own);
}

/* A member remembers its addresses and its key, so the command line may lack them. The file of flags on a
 * first machine may also list no other member, and a variable outranks that. */
static void add_missing_options(const struct loss *l)
{
    static char bind[VARIABLE_SIZE], join[VARIABLE_SIZE], keyfile[VARIABLE_SIZE];
    bool lacks_key = l->r->keyfile == NULL || is_set_aside_key(l->r->keyfile);
    char dir[VARIABLE_SIZE], stored[PATH_SIZE];

    snprintf(bind, sizeof bind, "DUST_BIND=%s", l->peers.bind);
    snprintf(join, sizeof join, "DUST_JOIN=%s", l->peers.others);
    snprintf(dir, sizeof dir, "%s/" DIRECTORY_MEMBER DATA_SUFFIX, l->aside);
    if (l->r->bind == NULL && l->knows_peers) {
        add_variable(bind);
    }
    if (l->knows_peers && can_rejoin(l)) {
        add_variable(join);
    }
    if (lacks_key && keys_find(dir, stored) && access(stored, R_OK) == 0 && !has_users_key(dir, l->first)) {
        snprintf(keyfile, sizeof keyfile, KEY_VARIABLE "=%s", stored);
        add_variable(keyfile);
    }
}

static void await_sound_request(struct loss *l)
{
    if (l->goes_on) {
        log_warning("the application does not start: %s", l->e.text);
    } else {
        log_warning(SUSPECT_STATE_TEXT
            ". That makes the directory the cluster's data. With `--use cluster`, it fetches the "
            "cluster's instead",
            l->r->data, l->r->data);
    }
    if (goes_by_outside_record(l) && !l->goes_on) {
        log_notice("dust knows that from %s. If the directory has a current member, and no backup, delete that file "
                   "and start again",
            outside_record_path(l->first, &l->outside, (char[PATH_MAX]){0}));
    }
    signal(SIGTERM, exit_in_order); /* process 1 of a container ignores it otherwise */
    port_keeper_set_greeting(LOST_STATE_GREETING);
    port_keeper_start(l->r->bind != NULL ? l->r->bind : l->peers.bind);
    for (;; poll(NULL, 0, LOOK_MS)) {
        (void)waitpid(-1, NULL, WNOHANG); /* the former process's launcher */
        if (!resume_request_take(&l->request, l->r->data)) {
            continue;
        }
        find_peers(l);
        if (goes_by_outside_record(l)) {
            l->peers.others_have_majority = other_voters_call(&l->outside, l->request.choice, &l->voters);
        }
        if (check_request(l) == DUST_OK) {
            return;
        }
        port_keeper_set_greeting(LOST_STATE_GREETING);
        resume_request_answer(&l->request, l->e.text);
    }
}

static bool is_lost(const struct loss *l)
{
    if (has_lost_state_while_running() || l->put_back != PUT_BACK_NONE) {
        return true;
    }
    return (pause_state_is_suspect(l->first) || pause_state_is_refused(l->first)) && ready_host_pid(l->first) == 0;
}

static int prepare_ordinary_start(struct loss *l)
{
    if (found_copy_prepare_start(l->r, l->first, &l->e) != DUST_OK || reopen_before_start(l->first, &l->e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s", l->e.text);
    }
    return EXIT_OK;
}

/* For a cluster of one. After a crash, a database that the copy has not replaced may be behind. */
static bool may_lack_commits(struct loss *l)
{
    bool has_lost_log = l->put_back == PUT_BACK_OVER || l->put_back == PUT_BACK_NO_STATE;

    return has_lost_log && !l->outside.is_final && found_copy_check_unused(l->r->data, &l->e) != DUST_OK;
}

/* A copy by `dust backup` has no state to set aside, and its store of files is a part of it. */
static int go_on_with_saved_store(struct loss *l)
{
    return restored_begin_from(l->first, &l->cluster, &l->e) == DUST_OK ? EXIT_OK
                                                                        : complain(EXIT_FAILED, "%s", l->e.text);
}

static int restart_with_log(struct loss *l)
{
    if (left_databases_keep_log(l->first, &l->e) != DUST_OK) {
        resume_request_answer(&l->request, l->e.text);
        return complain(EXIT_FAILED, "%s", l->e.text);
    }
    resume_request_tell(&l->request, "The member starts with its log.");
    snprintf(start.passed_on, sizeof start.passed_on, VARIABLE "=");
    lost_state_restart();
}

int lost_state_await_resume(struct request *r)
{
    static struct loss l;

    /* A machine that was only meant to join has to begin the new cluster now. */
    if (is_founding() && !r->may_bootstrap) {
        member_options_drop_join(r);
    }
    l = (struct loss){.r = r, .request = NO_RESUME_REQUEST};
    snprintf(l.first, sizeof l.first, "%s/" DIRECTORY_MEMBER, r->data);
    l.put_back = lost_state_has_rejoined() ? PUT_BACK_NONE : found_copy_judge(r, l.first, &l.outside);
    left_databases_check(real_path(l.first, (char[REAL_PATH_SIZE]){0}), found_copy_own_address(r));
    if (!is_lost(&l)) {
        return prepare_ordinary_start(&l);
    }
    if (r->no_wait) {
        return complain(EXIT_FAILED, SUSPECT_STATE_TEXT, r->data, r->data);
    }
    find_peers(&l);
    if (l.goes_on && l.put_back == PUT_BACK_NO_STATE && pause_find_saved_store(l.first, (char[DATA_PATH_SIZE]){0})) {
        return go_on_with_saved_store(&l);
    }
    l.needs_log = l.goes_on && l.put_back == PUT_BACK_NONE && left_databases_check_log(l.first, &l.e) != DUST_OK;
    if (!l.goes_on || l.needs_log || may_lack_commits(&l) || check_request(&l) != DUST_OK) {
        await_sound_request(&l);
    }
    if (l.needs_log && l.request.choice == USE_CLUSTER) {
        return restart_with_log(&l);
    }
    if (set_state_aside(&l) != DUST_OK) {
        resume_request_tell(&l.request, "`dust run` has to be started again: %s", l.e.text);
        return EXIT_FAILED;
    }
    resume_request_tell(&l.request, "%s, so this machine %s.",
        l.goes_on ? "The data was replaced" : "dust's own state was deleted or replaced",
        can_rejoin(&l) ? "joins its cluster again" : "begins a new cluster with the directory");
    if (other_voters_all_wait(&l.voters)) {
        resume_request_tell(
            &l.request, "The other machines were restored too. Run `dust resume --use cluster` on each.");
    }
    if (!can_rejoin(&l) && vid_none(&l.cluster)) { /* without an origin, the next start would find another put-back */
        outside_record_forget(l.first);
    }
    add_missing_options(&l);
    snprintf(start.passed_on, sizeof start.passed_on, VARIABLE "=%s", can_rejoin(&l) ? REJOINED : FOUNDING);
    lost_state_restart();
}
