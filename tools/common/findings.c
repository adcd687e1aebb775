#include "tools/common/findings.h"

#include <errno.h>
#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "tools/common/container_layer.h"
#include "tools/common/local_files.h"
#include "tools/common/plain_files.h"
#include "tools/common/shell_word.h"
#include "tools/common/sync_status.h"
#include "vfs/util/report.h"

/* docs/operations.md lists these limits. */
#define SLOW_FLUSH_MS 1000
#define BEHIND_ENTRIES 10000
#define ARCHIVE_BEHIND_MS 60000
#define CLOCKS_APART_MS 2000
#define LONG_LOCK_MS 5000
#define RECENT_RESTART_S 600
#define WEBHOOK_BEHIND_S 10
#define RECENT_LOSS_S 600
#define FEED_STUCK_S 30
#define DISK_LOW_PERCENT 10
#define DISK_LOW_BYTES (20LL << 30)
#define DISK_FULL_PERCENT 2
#define DISK_FULL_BYTES (1LL << 30)

#define NO_ROW SIZE_MAX
#define say sqlite3_mprintf

struct member {
    size_t health; /* its row there */
    long long id;
    const char *address, *version;
    bool is_voter, is_up, is_down, is_self, is_leader;
};

struct exam {
    const struct facts *facts;
    struct findings *out;
    char *db; /* the path, quoted for a shell */
    size_t n_members;
    unsigned voters, voters_up;
};

/* ---- the facts ---- */

static const char *text(const struct exam *x, enum fact_table table, size_t row, const char *column)
{
    return row != NO_ROW ? x->facts->value(x->facts->tables, table, row, column) : NULL;
}

static long long number(const struct exam *x, enum fact_table table, size_t row, const char *column)
{
    const char *value = text(x, table, row, column);

    return value != NULL ? strtoll(value, NULL, 10) : 0;
}

static bool is(const char *value, const char *word)
{
    return value != NULL && strcmp(value, word) == 0;
}

static struct member member_at(const struct exam *x, size_t row)
{
    struct member m = {.health = NO_ROW,
        .id = number(x, FACTS_MEMBERS, row, "id"),
        .address = text(x, FACTS_MEMBERS, row, "address"),
        .version = text(x, FACTS_MEMBERS, row, "version"),
        .is_voter = is(text(x, FACTS_MEMBERS, row, "role"), "voter"),
        .is_up = is(text(x, FACTS_MEMBERS, row, "state"), "up"),
        .is_down = is(text(x, FACTS_MEMBERS, row, "state"), "down"),
        .is_self = number(x, FACTS_MEMBERS, row, "is_self") != 0,
        .is_leader = number(x, FACTS_MEMBERS, row, "is_leader") != 0};

    for (size_t i = 0; !m.is_down && text(x, FACTS_HEALTH, i, "id") != NULL; i++) {
        m.health = number(x, FACTS_HEALTH, i, "id") == m.id ? i : m.health;
    }
    return m;
}

static long long health(const struct exam *x, const struct member *m, const char *column)
{
    return number(x, FACTS_HEALTH, m->health, column);
}

/* Another member that is up and not slow, and votes or does not. 0: there is none. */
static long long sound_member(const struct exam *x, bool is_voter, long long except)
{
    for (size_t i = 0; i < x->n_members; i++) {
        struct member m = member_at(x, i);

        if (m.is_up && m.is_voter == is_voter && m.id != except && health(x, &m, "is_slow") == 0) {
            return m.id;
        }
    }
    return 0;
}

/* ---- the list ---- */

static void finding_free(struct finding *f)
{
    sqlite3_free(f->problem);
    sqlite3_free(f->advice);
    sqlite3_free(f->command);
}

void findings_add(struct findings *all, struct finding f)
{
    bool is_whole = f.problem != NULL && f.advice != NULL && f.command != NULL;
    struct finding *list = is_whole ? realloc(all->list, (all->n + 1) * sizeof *list) : NULL;
    size_t at = all->n;

    if (list == NULL) {
        finding_free(&f);
        all->is_incomplete = true;
        return;
    }
    for (; at > 0 && list[at - 1].level < f.level; at--) {
        list[at] = list[at - 1];
    }
    list[at] = f;
    all->list = list;
    all->n++;
}

static void add(struct exam *x, struct finding f)
{
    findings_add(x->out, f);
    if (x->db == NULL) {
        x->out->is_incomplete = true;
    }
}

/* ---- this member ---- */

/* Returns false if it knows nothing of the others. */
static bool check_online(struct exam *x)
{
    const char *role = text(x, FACTS_STATUS, 0, "role"), *why = text(x, FACTS_STATUS, 0, "failure");

    if (why == NULL && !is(role, "recovering") && !is(role, "failed") && !is(role, "stopped")) {
        return true;
    }
    why = why != NULL ? why : text(x, FACTS_STATUS, 0, "slow");
    add(x,
        (struct finding){FINDING_CRITICAL, "offline", number(x, FACTS_STATUS, 0, "id"), say("This member is offline"),
            say("The cause: %s. To see its recent errors:", why != NULL ? why : "it is stopping, or does not answer"),
            say("dust status %s", x->db)});
    return false;
}

static void check_leader(struct exam *x)
{
    const char *error = text(x, FACTS_STATUS, 0, "last_error");
    bool has_leader = number(x, FACTS_STATUS, 0, "leader_id") != 0;

    if (!has_leader && error != NULL && strstr(error, REPORT_IGNORED) != NULL) {
        add(x, (struct finding){FINDING_CRITICAL, "no_leader", 0, say("This member knows no leader"),
                   say("It has refused messages from others: %s. To see its recent errors:", error),
                   say("dust status %s", x->db)});
    } else if (!has_leader) {
        add(x, (struct finding){FINDING_CRITICAL, "no_leader", 0, say("The cluster has no leader"),
                   say("This member reaches none, and cannot write until a majority of the voters (%u of %u) elects "
                       "one. Check the network, and start each member that is not running, on its machine:",
                       x->voters / 2 + 1, x->voters),
                   say("dust serve %s", x->db)});
    } else if (text(x, FACTS_STATUS, 0, "cut_off") != NULL) {
        add(x, (struct finding){FINDING_CRITICAL, "no_leader", 0,
                   say("This member cannot reach the leader or a majority of the voters"),
                   say("It cannot write. Check that they are running, and that the network works in both directions:"),
                   say("dust members %s", x->db)});
    } else if (number(x, FACTS_STATUS, 0, "caught_up") == 0) {
        add(x, (struct finding){FINDING_WARNING, "catching_up", number(x, FACTS_STATUS, 0, "id"),
                   say("This member is catching up"), say("Its reads wait until it has. To see when it is done:"),
                   say("dust ready %s", x->db)});
    }
}

/* A member that is catching up has a finding of its own, and gets its files meanwhile. */
static void check_copy(struct exam *x, size_t row)
{
    const char *path = text(x, FACTS_DATABASES, row, "path");
    bool is_lost = text(x, FACTS_DATABASES, row, "error") != NULL, lacks_file;
    struct stat st;

    if (path == NULL || number(x, FACTS_DATABASES, row, "id") == 0 || number(x, FACTS_STATUS, 0, "caught_up") == 0 ||
        is(text(x, FACTS_DATABASES, row, "state"), "importing")) {
        return;
    }
    lacks_file = stat(path, &st) == 0 ? st.st_size == 0 : errno == ENOENT;
    if (is_lost || lacks_file) {
        add(x, (struct finding){is_lost ? FINDING_CRITICAL : FINDING_WARNING, "database_missing",
                   number(x, FACTS_STATUS, 0, "id"),
                   say("This member has no copy of the database %s", text(x, FACTS_DATABASES, row, "name")),
                   say("If no member has one, put its file back, which may end in -replaced, or drop it and restore a "
                       "backup. To fetch it from another member:"),
                   say("dust refetch %z", shell_word(path))});
    }
}

static void check_databases(struct exam *x)
{
    for (size_t i = 0; text(x, FACTS_DATABASES, i, "name") != NULL; i++) {
        const char *name = text(x, FACTS_DATABASES, i, "name"), *state = text(x, FACTS_DATABASES, i, "state");
        const char *path = text(x, FACTS_DATABASES, i, "path"), *error = text(x, FACTS_DATABASES, i, "error");
        struct finding f = {.level = FINDING_CRITICAL, .member = number(x, FACTS_STATUS, 0, "id")};

        if (is(state, "blocked")) {
            f.check = "database_blocked";
            f.problem = say("The database %s is blocked on this member", name);
            f.advice = say("Another file has its path. If it is a backup to restore, `dust adopt` makes it the content "
                           "on all members. To set that file aside, and fetch the cluster's database:");
        } else if (is(state, "failed")) {
            f.check = "database_failed";
            f.problem = say("The database %s has failed on this member", name);
            f.advice = say("The cause: %s. Remove the cause, for example by freeing disk space, and keep the file. "
                           "To open it again:",
                error != NULL ? error : "unknown");
        } else {
            check_copy(x, i);
            continue;
        }
        f.command =
            say("dust %s %z", is(state, "failed") ? "status" : "refetch", shell_word(path != NULL ? path : name));
        add(x, f);
    }
}

/* ---- the cluster ---- */

/* One that is down, or else the newest that does not lead. */
static long long surplus_voter(const struct exam *x)
{
    long long id = 0;

    for (size_t i = 0; i < x->n_members; i++) {
        struct member m = member_at(x, i);

        if (m.is_voter && m.is_down) {
            return m.id;
        }
        id = m.is_voter && !m.is_leader ? m.id : id;
    }
    return id;
}

static void check_voters(struct exam *x)
{
    long long standby = sound_member(x, false, 0);
    struct finding f = {.level = FINDING_ADVICE, .check = "voters"};
    const char *risk;

    if (x->voters == 1) {
        f.problem = say("The cluster has only one voter");
        risk = "If its machine fails, the cluster stops. Three voters survive that.";
    } else if (x->voters == 2) {
        f.level = FINDING_WARNING;
        f.problem = say("The cluster has two voters");
        risk = "If either fails, writes stop. Three voters survive that.";
    } else if (x->voters != 0 && x->voters % 2 == 0) {
        f.problem = say("The cluster has an even number of voters, %u", x->voters);
        risk = "They survive no more failures than one fewer would.";
    } else {
        return;
    }
    if (standby == 0 && x->voters > 2 && surplus_voter(x) != 0) {
        f.advice = say("%s Add a member, or make member %lld a spare:", risk, surplus_voter(x));
        f.command = say("dust demote %lld --role spare %s", surplus_voter(x), x->db);
    } else if (standby != 0) {
        f.advice = say("%s Make member %lld a voter:", risk, standby);
        f.command = say("dust promote %lld %s", standby, x->db);
    } else {
        f.advice = say("%s Add a member, on another machine:", risk);
        f.command = say("dust serve %s --bind HOST:PORT --join %s%s", x->db, text(x, FACTS_STATUS, 0, "address"),
            is(text(x, FACTS_STATUS, 0, "key"), "none") ? "" : " --keyfile FILE");
    }
    add(x, f);
}

static void check_versions(struct exam *x)
{
    struct member oldest = {.version = NULL};
    const char *newest = NULL;

    for (size_t i = 0; i < x->n_members; i++) {
        struct member m = member_at(x, i);

        if (m.version != NULL) {
            oldest = oldest.version == NULL || strverscmp(m.version, oldest.version) < 0 ? m : oldest;
            newest = newest == NULL || strverscmp(m.version, newest) > 0 ? m.version : newest;
        }
    }
    if (newest != NULL && !is(newest, oldest.version)) {
        add(x, (struct finding){FINDING_WARNING, "versions", oldest.id,
                   say("The members run different versions of dust, from %s to %s", oldest.version, newest),
                   say("Some features work only when all have them. Upgrade one member at a time. Begin with %s: "
                       "install %s there, stop the programs that use the database, and start it again:",
                       oldest.address, newest),
                   say("dust serve %s", x->db)});
    }
}

/* ---- each member ---- */

static void check_down(struct exam *x, const struct member *m)
{
    unsigned majority = x->voters / 2 + 1;

    if (!m->is_down) {
        return;
    }
    /* Without a majority, nobody can be removed. */
    add(x, (struct finding){x->voters_up < majority ? FINDING_CRITICAL : FINDING_WARNING, "member_down", m->id,
               say("Member %lld at %s is down", m->id, m->address),
               x->voters_up < majority
                   ? say("Voters up: %u of %u, and writes need %u. If too many are lost for good, see `dust help "
                         "recover`. "
                         "Otherwise check its network, and start it on its machine:",
                         x->voters_up, x->voters, majority)
                   : say("Voters up: %u of %u, and writes need %u. If it is lost for good, run `dust remove %lld %s`. "
                         "Otherwise check its network, and start it on its machine:",
                         x->voters_up, x->voters, majority, m->id, x->db),
               say("dust serve %s", x->db)});
}

static void check_speed(struct exam *x, const struct member *m, size_t row)
{
    long long flush_ms = health(x, m, "flush_ms"), lag = number(x, FACTS_MEMBERS, row, "lag");
    long long other = sound_member(x, true, m->id);
    bool is_outlier = health(x, m, "is_slow") != 0;
    struct finding f = {.level = FINDING_WARNING, .check = "member_slow", .member = m->id};

    if (is_outlier || flush_ms >= SLOW_FLUSH_MS) {
        f.problem = say("Member %lld at %s is slow: a write to its disk takes %lld ms", m->id, m->address, flush_ms);
    } else if (m->is_up && lag >= BEHIND_ENTRIES) {
        f.problem = say("Member %lld at %s is slow: it is %lld entries behind", m->id, m->address, lag);
    } else {
        return;
    }
    if (is_outlier && m->is_leader && other != 0) {
        f.advice = say("Check its disk. It is the leader, so let another voter lead:");
        f.command = say("dust transfer %lld %s", other, x->db);
    } else if (is_outlier && m->is_voter && x->voters_up > 3) {
        f.advice = say("Check its disk. Until that is mended, let the others vote without it:");
        f.command = say("dust demote %lld %s", m->id, x->db);
    } else {
        f.advice =
            say("Give it a faster disk or network, or replace it. To see what keeps its disk busy, on its machine:");
        f.command = say("iostat -x 1");
    }
    add(x, f);
}

static void check_disk(struct exam *x, const struct member *m)
{
    long long room = health(x, m, "disk_free_bytes"), size = health(x, m, "disk_bytes");
    bool is_full = room < size / 100 * DISK_FULL_PERCENT && room < DISK_FULL_BYTES;

    if (room < size / 100 * DISK_LOW_PERCENT && room < DISK_LOW_BYTES) {
        add(x, (struct finding){is_full ? FINDING_CRITICAL : FINDING_WARNING, "disk", m->id,
                   say("The disk of member %lld at %s is nearly full: %lld of %lld MB are free", m->id, m->address,
                       room >> 20, size >> 20),
                   say("The member goes offline when it cannot write. Enlarge the disk or free some space, but delete "
                       "nothing in the data directory. To find the file system, on its machine:"),
                   say("df -h %s", x->db)});
    }
}

/* The median, so that a leader with a wrong clock is named, and not all the others. Of two, it is the leader's. */
static long long usual_clock_offset(const struct exam *x)
{
    long long best = 0;
    size_t best_side = SIZE_MAX;

    for (size_t i = 0; text(x, FACTS_HEALTH, i, "id") != NULL; i++) {
        long long offset = number(x, FACTS_HEALTH, i, "clock_offset_ms");
        size_t below = 0, above = 0, side;

        for (size_t k = 0; text(x, FACTS_HEALTH, k, "id") != NULL; k++) {
            below += number(x, FACTS_HEALTH, k, "clock_offset_ms") < offset;
            above += number(x, FACTS_HEALTH, k, "clock_offset_ms") > offset;
        }
        side = below > above ? below : above;
        if (side < best_side || (side == best_side && offset == 0)) {
            best_side = side;
            best = offset;
        }
    }
    return best;
}

static void check_clock(struct exam *x, const struct member *m, long long usual_ms)
{
    double apart_ms = (double)health(x, m, "clock_offset_ms") - (double)usual_ms;

    if (m->health != NO_ROW && (apart_ms >= CLOCKS_APART_MS || apart_ms <= -CLOCKS_APART_MS)) {
        add(x, (struct finding){FINDING_WARNING, "clock", m->id,
                   say("The clock of member %lld at %s is %.0f s %s the others", m->id, m->address,
                       (apart_ms > 0 ? apart_ms : -apart_ms) / 1000, apart_ms > 0 ? "ahead of" : "behind"),
                   say("Its transactions get wrong times, in your data and in the archive. Synchronize the clock, on "
                       "the machine where it is wrong:"),
                   say("sudo timedatectl set-ntp true")});
    }
}

static void check_write_lock(struct exam *x, const struct member *m)
{
    long long ms = m->is_self ? number(x, FACTS_STATUS, 0, "turn_age_ms") : health(x, m, "write_lock_ms");
    long long process = m->is_self ? number(x, FACTS_STATUS, 0, "turn_process") : 0;

    if (ms >= LONG_LOCK_MS && text(x, FACTS_STATUS, 0, "cut_off") == NULL) {
        add(x, (struct finding){FINDING_WARNING, "write_lock", m->id,
                   say("%z on member %lld at %s has held the write lock for %lld s",
                       process > 0 ? say("Process %lld", process) : say("A connection"), m->id, m->address, ms / 1000),
                   say("No other transaction can write meanwhile. The option lock_timeout limits that. %s",
                       process > 0 ? "If the transaction does not end, stop its process, which rolls it back:"
                                   : "To find the process, on that machine:"),
                   process > 0 ? say("kill %lld", process) : say("dust doctor %s", x->db)});
    }
}

/* ---- programs ---- */

static void check_program(struct exam *x, const struct member *m, size_t row)
{
    const char *name = text(x, FACTS_PROGRAMS, row, "name"), *state = text(x, FACTS_PROGRAMS, row, "state");
    const char *problem = text(x, FACTS_PROGRAMS, row, "problem");
    long long restarts = number(x, FACTS_PROGRAMS, row, "restarts");
    long long age_s = number(x, FACTS_PROGRAMS, row, "restart_age_s");
    bool is_unhealthy = is(state, "failing") || is(state, "starting");
    struct finding f = {.level = FINDING_WARNING, .member = m->id};
    char *what;

    if (!is_unhealthy && restarts == 0) {
        return;
    }
    if (is(state, "failing")) {
        f.check = "program_failing";
        what = say("fails its health check, or cannot write");
    } else if (is(state, "starting")) {
        f.check = "program_starting";
        what = say("has not passed its health check yet");
    } else {
        f.check = "program_restarts";
        f.level = age_s < RECENT_RESTART_S ? FINDING_WARNING : FINDING_ADVICE;
        what = restarts == 1 ? say("needed a restart %lld s ago", age_s)
                             : say("has needed %lld restarts, the last %lld s ago", restarts, age_s);
    }
    f.problem = say("The program %s%son member %lld at %s %z%z", name != NULL ? name : "", name != NULL ? " " : "",
        m->id, m->address, what, is_unhealthy && restarts != 0 ? say(". Restarts so far: %lld", restarts) : NULL);
    f.advice = m->is_self ? say("The cause: %s. The program's own log may say more. To see its state:",
                                problem != NULL ? problem : "the first check has not ended")
                          : say("To see the cause, on that machine:");
    f.command = m->is_self ? say("dust sql 'SELECT * FROM dust_programs' %s", x->db) : say("dust doctor %s", x->db);
    add(x, f);
}

/* This member's own obstacles have findings of their own. */
static void check_successor(struct exam *x, const struct member *m, size_t row)
{
    const char *problem = text(x, FACTS_PROGRAMS, row, "problem");

    if (!m->is_self && problem != NULL && is(text(x, FACTS_PROGRAMS, row, "state"), "waiting")) {
        add(x, (struct finding){FINDING_WARNING, "cannot_take_over", m->id,
                   say("Member %lld at %s waits for a lock, but cannot take over", m->id, m->address),
                   say("The cause: %s. To see the remedy, on that machine:", problem), say("dust doctor %s", x->db)});
    }
}

static void check_programs(struct exam *x, const struct member *m)
{
    for (size_t i = 0; text(x, FACTS_PROGRAMS, i, "member") != NULL; i++) {
        if (number(x, FACTS_PROGRAMS, i, "member") == m->id) {
            check_program(x, m, i);
            check_successor(x, m, i);
        }
    }
}

/* ---- this machine's files ---- */

/* --files refuses the root, and a directory within another. */
static bool needs_own_flag(const char *path, const struct local_directory *list, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        if (local_files_is_covered(list[i].path, path)) {
            return false;
        }
    }
    return !is(path, "/");
}

static void check_local_directories(struct exam *x, const struct local_directory *list, unsigned n)
{
    sqlite3_str *names = sqlite3_str_new(NULL), *words = sqlite3_str_new(NULL), *flags = sqlite3_str_new(NULL);

    for (unsigned i = 0; i < n; i++) {
        sqlite3_str_appendf(names, "%s%s (such as %s)", i != 0 ? ", " : "", list[i].path,
            list[i].example + strnlen(list[i].example, strlen(list[i].path) + 1));
        sqlite3_str_appendf(words, " %z", shell_word(list[i].path));
        if (needs_own_flag(list[i].path, list, n)) {
            sqlite3_str_appendf(flags, " --files %z", shell_word(list[i].path));
        }
    }
    if (n != 0) {
        add(x, (struct finding){FINDING_ADVICE, "local_files", 0,
                   say("The program writes files that are not replicated, in %s", sqlite3_str_value(names)),
                   say("After a failover, the next copy will not find them. If it needs them, add%s to `dust run "
                       "--lock` on every member, in place of any directory below. Then rehearse with `dust transfer "
                       "--lock`. To see what is there:",
                       sqlite3_str_length(flags) != 0 ? sqlite3_str_value(flags) : " --files DIR"),
                   say("ls -lt%s", sqlite3_str_value(words))});
    }
    sqlite3_free(sqlite3_str_finish(names));
    sqlite3_free(sqlite3_str_finish(words));
    sqlite3_free(sqlite3_str_finish(flags));
}

static void check_local_databases(struct exam *x, const struct local_files *files, bool has_data)
{
    sqlite3_str *names = sqlite3_str_new(NULL);

    for (unsigned i = 0; i < files->n_databases; i++) {
        sqlite3_str_appendf(names, "%s%s", i != 0 ? ", " : "", files->databases[i]);
    }
    if (files->n_databases != 0) {
        add(x, (struct finding){has_data ? FINDING_ADVICE : FINDING_WARNING, "local_databases", 0,
                   say("%s program writes SQLite databases that --db does not match: %s",
                       has_data ? "The" : "The cluster has no data, but the", sqlite3_str_value(names)),
                   say("They are not replicated, so a failover loses them. Change --db (DUST_DB) to match %s, and in a "
                       "container mount the volume there. To see what is replicated:",
                       has_data ? "those that are more than a cache or a copy" : "them"),
                   say("dust databases %s", x->db)});
    }
    sqlite3_free(sqlite3_str_finish(names));
}

static void add_plain_file(void *x, struct plain_file file)
{
    add(x, (struct finding){FINDING_CRITICAL, "plain_database", 0, say(PLAIN_FILE_PROBLEM, file.path),
               say(PLAIN_FILE_CAUSE ". %s", plain_files_remedy(file.path)), say("%s", file.command)});
}

/* It is only advice, because tests run in such containers too. */
static void check_volume(struct exam *x, const char *first)
{
    char directory[REAL_PATH_SIZE];

    if (container_layer_has(first, directory)) {
        add(x, (struct finding){FINDING_ADVICE, "no_volume", 0, say(LAYER_PROBLEM, directory),
                   say(LAYER_REMEDY ", on one member at a time. To see its file system:", directory),
                   say("df %z", shell_word(directory))});
    }
}

void findings_of_local_files(const char *path, const char *first, bool has_data, struct findings *out)
{
    struct exam x = {.out = out, .db = shell_word(path)};
    struct local_files files;
    struct sync_summary replicated = sync_status_sum(first);

    local_files_list(first, replicated.directories, &files);
    plain_files_visit(first, add_plain_file, &x);
    check_volume(&x, first);
    check_local_databases(&x, &files, has_data);
    check_local_directories(&x, files.directories, files.n_directories);
    sqlite3_free(x.db);
}

/* ---- archives ---- */

static void check_own_archive(struct exam *x, size_t row)
{
    const char *target = text(x, FACTS_ARCHIVES, row, "target"), *state = text(x, FACTS_ARCHIVES, row, "state");
    const char *error = text(x, FACTS_ARCHIVES, row, "last_error");
    long long lag_ms = number(x, FACTS_ARCHIVES, row, "lag_ms");
    struct finding f = {
        .level = FINDING_CRITICAL, .check = "archive_failing", .member = number(x, FACTS_STATUS, 0, "id")};

    if (is(state, "stopped")) {
        f.problem = say("The archive %s has stopped", target);
        f.advice = say("Its archiver has ended or hangs. Start it again, with --archive-key if it had one:");
        f.command = say("dust archive %s --to %z", x->db, shell_word(target));
    } else if (!is(state, "starting") && !is(state, "uploading") && !is(state, "standby")) {
        f.problem = say("The archive %s is %s", target, is(state, "refused") ? "refused" : "failing");
        f.advice = say("New transactions are not backed up. The cause: %s. Until that is mended, keep a copy:",
            error != NULL ? error : "unknown");
        f.command = say("dust backup backup.db %s", x->db);
    } else if (is(state, "starting") || lag_ms > ARCHIVE_BEHIND_MS) {
        f.level = FINDING_WARNING;
        f.check = is(state, "starting") ? "archive_starting" : "archive_behind";
        f.problem = is(state, "starting") ? say("The archive %s has no complete snapshot yet", target)
                                          : say("The archive %s is behind by %lld s", target, lag_ms / 1000);
        f.advice = say("It cannot restore the newest data. If that lasts, check the connection to the target and "
                       "--archive-interval, and keep a copy:");
        f.command = say("dust backup backup.db %s", x->db);
    } else {
        return;
    }
    add(x, f);
}

static void check_archives(struct exam *x)
{
    bool is_any = false;
    size_t reporting = 0;

    for (size_t i = 0; text(x, FACTS_ARCHIVES, i, "target") != NULL; i++) {
        is_any = true;
        check_own_archive(x, i);
    }
    for (size_t i = 0; i < x->n_members; i++) {
        struct member m = member_at(x, i);
        long long lag_ms = m.is_self ? 0 : health(x, &m, "archive_lag_ms");

        reporting += m.is_self || m.health != NO_ROW;
        is_any = is_any || (!m.is_self && text(x, FACTS_HEALTH, m.health, "archive_lag_ms") != NULL);
        if (lag_ms > ARCHIVE_BEHIND_MS) {
            add(x, (struct finding){FINDING_WARNING, "archive_behind", m.id,
                       say("An archive of member %lld at %s is behind by %lld s", m.id, m.address, lag_ms / 1000),
                       say("It cannot restore the newest data. To see the cause, on that machine:"),
                       say("dust doctor %s", x->db)});
        }
    }
    if (!is_any && x->n_members != 0) {
        add(x, (struct finding){FINDING_ADVICE, "no_archive", 0,
                   say("No member %shas an archive", reporting < x->n_members ? "that reports its health " : ""),
                   say("Replication does not protect against a bad DELETE, or the loss of all disks. Back up "
                       "continuously, with --archive or with:"),
                   say("dust archive %s --to s3://BUCKET/PREFIX", x->db)});
    }
}

/* ---- change feeds and the webhook ---- */

static void check_feed(struct exam *x, size_t row)
{
    const char *state = text(x, FACTS_FEEDS, row, "state");
    long long member = number(x, FACTS_FEEDS, row, "member"), lag_s = number(x, FACTS_FEEDS, row, "lag_s");
    struct finding f = {.level = FINDING_WARNING, .check = "feed_failing", .member = member};

    if (is(state, "stopped")) {
        f.problem = say("The change feed of member %lld has stopped", member);
        f.advice = say("Its process was killed or hangs. Start it again on that machine, with its flags:");
        f.command = say("dust serve %s --changes", x->db);
    } else if (is(state, "failing")) {
        f.problem = say("The change feed of member %lld cannot go on", member);
        f.advice = say("Its consumers get nothing new. The cause: %s. To see whether it goes on, on that machine:",
            text(x, FACTS_FEEDS, row, "problem"));
        f.command = say("dust changes %s --follow", x->db);
    } else if (lag_s >= FEED_STUCK_S) {
        f.check = "feed_behind";
        f.problem = say("The change feed of member %lld has not moved for %lld s", member, lag_s);
        f.advice = say("It may be reading a large transaction. If that lasts, check its disk, on that machine:");
        f.command = say("iostat -x 1");
    } else {
        return;
    }
    add(x, f);
}

/* Of all members that have the webhook. */
struct webhook_facts {
    size_t failing, stopped, lossy; /* rows */
    long long lag_s, sender;
    bool is_running;
};

static void note_webhook(const struct exam *x, size_t row, struct webhook_facts *w)
{
    const char *state = text(x, FACTS_FEEDS, row, "state");
    long long member = number(x, FACTS_FEEDS, row, "member"), lag_s = number(x, FACTS_FEEDS, row, "lag_s");
    long long loss_age_s = number(x, FACTS_FEEDS, row, "loss_age_s");

    if (is(state, "failing") && (w->failing == NO_ROW || member == number(x, FACTS_STATUS, 0, "id"))) {
        w->failing = row;
    }
    if (loss_age_s != 0 && (w->lossy == NO_ROW || loss_age_s < number(x, FACTS_FEEDS, w->lossy, "loss_age_s"))) {
        w->lossy = row;
    }
    w->stopped = is(state, "stopped") ? row : w->stopped;
    w->is_running = w->is_running || !is(state, "stopped");
    w->sender = is(state, "working") ? member : w->sender;
    w->lag_s = lag_s > w->lag_s ? lag_s : w->lag_s;
}

static void check_delivery(struct exam *x, const struct webhook_facts *w)
{
    struct finding f = {.level = FINDING_WARNING, .check = "webhook_failing", .member = w->sender};

    if (w->failing != NO_ROW) {
        f.member = number(x, FACTS_FEEDS, w->failing, "member");
        f.problem = say("The webhook cannot deliver, and is %lld s behind", w->lag_s);
        f.advice = say("The last error on member %lld: %s. Mend the receiver, or the URL of --webhook, before the "
                       "changes outgrow --changes-keep. It keeps trying. To see its state:",
            (long long)f.member, text(x, FACTS_FEEDS, w->failing, "problem"));
    } else if (w->stopped != NO_ROW && !w->is_running) {
        f.member = number(x, FACTS_FEEDS, w->stopped, "member");
        f.problem = say("The webhook has stopped, and no member sends it");
        f.advice = say("Its process on member %lld has ended, hangs or is cut off. Start it again, on that machine:",
            (long long)f.member);
        f.command = say("dust serve %s --webhook URL", x->db);
    } else if (w->lag_s >= WEBHOOK_BEHIND_S) {
        f.check = "webhook_behind";
        f.problem = say("The webhook is %lld s behind", w->lag_s);
        f.advice = w->sender != 0
                       ? say("Its receiver is slower than the writers, or does not answer. Check it. To see "
                             "whether the lag shrinks:")
                       : say("No member sends it. That needs a majority, and 0.3.0 or later on every member. "
                             "The members' logs have the cause. To see their state:");
    } else {
        return;
    }
    f.command = f.command != NULL ? f.command : say("dust sql 'SELECT * FROM dust_feeds' %s", x->db);
    add(x, f);
}

static void check_feeds(struct exam *x)
{
    struct webhook_facts w = {.failing = NO_ROW, .stopped = NO_ROW, .lossy = NO_ROW};
    long long age_s;

    for (size_t i = 0; text(x, FACTS_FEEDS, i, "kind") != NULL; i++) {
        if (is(text(x, FACTS_FEEDS, i, "kind"), "webhook")) {
            note_webhook(x, i, &w);
        } else {
            check_feed(x, i);
        }
    }
    check_delivery(x, &w);
    age_s = number(x, FACTS_FEEDS, w.lossy, "loss_age_s");
    if (w.lossy != NO_ROW) {
        add(x, (struct finding){age_s < RECENT_LOSS_S ? FINDING_WARNING : FINDING_ADVICE, "webhook_loss",
                   number(x, FACTS_FEEDS, w.lossy, "member"), say("The webhook left out changes %lld s ago", age_s),
                   say("A row was too large for the receiver, or the changes were no longer kept: the log of member "
                       "%lld says which. The receiver got an event with an error, and has to read those rows again. "
                       "Raise its limit on the size of a request, or --changes-keep. To see the changes that are kept:",
                       number(x, FACTS_FEEDS, w.lossy, "member")),
                   say("dust changes %s", x->db)});
    }
}

/* ---- all of them ---- */

void findings_examine(const struct facts *facts, struct findings *out)
{
    struct exam x = {.facts = facts, .out = out, .db = shell_word(facts->path)};
    long long usual_ms = usual_clock_offset(&x);

    for (; text(&x, FACTS_MEMBERS, x.n_members, "id") != NULL; x.n_members++) {
        struct member m = member_at(&x, x.n_members);

        x.voters += m.is_voter;
        x.voters_up += m.is_voter && !m.is_down;
    }
    if (check_online(&x)) {
        check_leader(&x);
        check_databases(&x);
        for (size_t i = 0; i < x.n_members; i++) {
            struct member m = member_at(&x, i);

            check_down(&x, &m);
            check_speed(&x, &m, i);
            check_disk(&x, &m);
            check_clock(&x, &m, usual_ms);
            check_write_lock(&x, &m);
            check_programs(&x, &m);
        }
        check_archives(&x);
        check_feeds(&x);
        check_voters(&x);
        check_versions(&x);
    }
    sqlite3_free(x.db);
}

void findings_of_silent_member(const char *path, enum silence why, struct findings *out)
{
    struct exam x = {.out = out, .db = shell_word(path)};

    if (why == SILENCE_CANNOT_OPEN) {
        add(&x, (struct finding){FINDING_CRITICAL, "offline", 0, say("This member is running, but cannot be opened"),
                    say("If its files were moved, put them back. To see the cause:"), say("dust status %s", x.db)});
    } else if (why == SILENCE_STALLED) {
        add(&x,
            (struct finding){FINDING_CRITICAL, "offline", 0, say("This member's host process does not answer"),
                say("It is stopped or stuck. Resume it, or kill it so that another process can take over. To find it:"),
                say("fuser -v %s-dust/host", x.db)});
    } else {
        add(&x, (struct finding){FINDING_CRITICAL, "offline", 0, say("This member is not running"),
                    say("Unless it is still starting or joining, start it:"), say("dust serve %s", x.db)});
    }
    sqlite3_free(x.db);
}

void findings_free(struct findings *all)
{
    for (size_t i = 0; i < all->n; i++) {
        finding_free(&all->list[i]);
    }
    free(all->list);
    *all = (struct findings){.n = 0};
}

const char *finding_level_name(enum finding_level level)
{
    return level == FINDING_CRITICAL ? "critical" : level == FINDING_WARNING ? "warning" : "advice";
}
