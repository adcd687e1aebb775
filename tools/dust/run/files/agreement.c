#include "tools/dust/run/files/agreement.h"

#include <sodium.h>
#include <stdio.h>
#include <string.h>

#include "tools/dust/run/files/deferral.h"
#include "tools/dust/run/files/manifest.h"
#include "tools/dust/run/files/store.h"
#include "vfs/util/clock.h"

#define IDLE_MEMBER_MS 5000U
#define IDLE_MEMBER_EMPTY_MS 20000U /* if no other has files; it may be importing its databases */

/* The parameters are this member's names and exclusions, and the epoch. */
#define MEMBERS "member JOIN temp.dust_members USING (id)"
#define SAME "names = ?1 AND exclusions = ?2"
#define OFFERS MEMBERS " WHERE " SAME " AND epoch = ?3"
#define SETTINGS(s) (s)->settings->names, (s)->settings->exclusions
#define STILL_COMPARING "the members are still comparing their files"
#define USE "`dust files use %s`"

/* ---- the offer ---- */

struct survey {
    int64_t n_entries, n_files, n_known, bytes;
    bool has_news, prevails, may_defer, omits_content;
    uint8_t digest[HASH_BYTES]; /* it does not depend on the order of a listing */
};

static bool count_file(struct sync *s, struct location *at, void *ctx)
{
    struct survey *survey = ctx;

    if (paths_is_dusts(s, at->key)) {
        return false;
    }
    survey->n_files += !S_ISDIR(at->st.st_mode);
    survey->bytes += S_ISREG(at->st.st_mode) ? at->st.st_size : 0;
    if (++survey->n_entries > SYNC_ENTRIES_MAX) {
        err_set(sync_error(s), DUST_TOOBIG, TOO_MANY_FILES, SYNC_ENTRIES_MAX);
    }
    return true;
}

/* Adds one path to the survey's digest, and notes whether its content differs from the manifest's. */
static bool digest_file(struct sync *s, struct location *at, void *ctx)
{
    struct survey *survey = ctx;
    uint8_t name[HASH_BYTES], hash[HASH_BYTES];
    struct file_entry e = {.mode = 0};
    struct file_record known;

    if (paths_is_dusts(s, at->key)) {
        return false;
    }
    known = manifest_get(s, at->key);
    survey->n_known += known.entry.mode != 0 && strcmp(at->name, ".") != 0;

    /* Directories, owners and times are left out, so that machines with the same content get the same digest. */
    if (!S_ISDIR(at->st.st_mode)) {
        if (survey->may_defer && deferral_suits(s, at)) {
            survey->omits_content = true; /* there is no other member to compare it with */
        } else if (at->st.st_size <= SYNC_FILE_MAX) {
            e = file_entry_read(s, at, NULL);
        }
        survey->has_news = survey->has_news || e.mode == 0 || !file_entry_has_same_content(&e, &known.entry);

        /* The hash is keyed with the path, and the hashes are summed, so the order of the listing does not matter. */
        chunk_hash(name, at->key, strlen(at->key));
        crypto_generichash(hash, sizeof hash, e.content, e.content_bytes, name, sizeof name);
        sodium_add(survey->digest, hash, sizeof hash);
    }
    file_entry_clear(&e);
    file_entry_clear(&known.entry);
    return true;
}

static bool is_to_seed(const struct sync_directory *d)
{
    return d->is_given && !d->is_seeded;
}

/* Returns whether this member replicates paths that the settings in force exclude. */
static bool removes_exclusion(const struct sync *s)
{
    char pattern[PATH_MAX];

    for (const char *rest = s->stored.exclusions; list_next(&rest, pattern);) {
        if (!list_has(s->settings->exclusions, pattern)) {
            return s->settings->names[0] != '\0';
        }
    }
    return false;
}

bool agreement_adds_files(const struct sync *s)
{
    for (unsigned i = 0; i < s->n_directories; i++) {
        if (is_to_seed(&s->directories[i])) {
            return true;
        }
    }
    return removes_exclusion(s);
}

/* Does the store have files below the directory, perhaps from a time when that was replicated? */
static bool has_entries(struct sync *s, const struct sync_directory *d)
{
    return sql_run(&s->store, "SELECT 1 FROM entry WHERE " BELOW_KEY " AND mode != 0", "k", d->key);
}

/* Has the program run here last, on the directories that this machine has now? */
static bool has_programs_files(struct sync *s)
{
    int64_t n_unknown = sql_run(&s->store, "SELECT count(*) FROM seeded", "");

    for (const struct sync_directory *d = s->directories; d < s->directories + s->n_directories; d++) {
        if (is_to_seed(d) && !d->is_known && has_entries(s, d)) {
            return false;
        }
        n_unknown -= d->is_seeded && d->is_known;
    }
    return s->stored.holder == s->member && n_unknown == 0;
}

/* Computes the digest of the directories that this member offers. */
static void digest_directories(struct sync *s, struct survey *survey)
{
    int64_t n_records = 0;

    for (const struct sync_directory *d = s->directories; d < s->directories + s->n_directories; d++) {
        if (d->is_offered) {
            paths_walk_root(s, d, digest_file, survey);
            n_records += manifest_count_below(s, d->key);
        }
    }

    /* A recorded path that the walk did not find was deleted here, which is a difference too. */
    survey->has_news = survey->has_news || survey->n_known != n_records;
}

/* Works out this member's offer for the directories that the store does not have yet. */
static struct survey survey_directories(struct sync *s)
{
    struct survey survey = {.n_files = 0};

    /* Count first: a directory without files is not offered, and the total size is needed to show progress. */
    for (struct sync_directory *d = s->directories; d < s->directories + s->n_directories; d++) {
        int64_t before = survey.n_files;

        if (is_to_seed(d)) {
            paths_walk_root(s, d, count_file, &survey);
        }
        d->is_offered = survey.n_files != before;
    }
    s->offered_bytes = survey.bytes;

    /* The last holder's files win anyway, so they need not be read. A random digest equals no other member's. */
    survey.prevails = (survey.n_files != 0 || removes_exclusion(s)) && has_programs_files(s);
    if (survey.prevails) {
        survey.has_news = true;
        randombytes_buf(survey.digest, sizeof survey.digest);
    } else {
        survey.may_defer = survey.n_files != 0 && deferral_is_allowed(s);
        byte_progress_begin(&s->reading, "reading the files", survey.bytes);
        digest_directories(s, &survey);
        byte_progress_end(&s->reading);
    }
    return survey;
}

/* Records the lock's current holder in a new store. A holder that was started before there was a store cannot do so
 * itself. */
static void note_first_holder(struct sync *s)
{
    int64_t holder;

    if (s->stored.holder != 0 || sql_run(&s->store, "SELECT 1 FROM seeded", "")) {
        return;
    }
    holder = sql_run(&s->store, "SELECT member FROM temp.dust_locks WHERE name = ?", "t", s->settings->lock);
    if (holder != 0) {
        sql_run(&s->store, "UPDATE state SET holder = ? WHERE holder = 0", "i", holder);
        sync_store_read_state(s);
    }
}

/* Has the directories seeded again if this member brings files to a cluster that has never stored any. */
static void reseed_if_empty(struct sync *s)
{
    struct survey survey = {.n_files = 0};

    for (const struct sync_directory *d = s->directories; d < s->directories + s->n_directories; d++) {
        if (d->is_seeded && !d->is_known && s->stored.n_files == 0 && agreement_is_in_force(s)) {
            paths_walk_root(s, d, count_file, &survey);
        }
    }
    if (survey.n_files == 0) {
        return;
    }

    /* Check again under the write lock. A tombstone, or a pruned one, means that the store is empty because the program
     * deleted its files. Clearing the token makes the current holder give way. */
    sql_begin_write(&s->store);
    if (sql_run(&s->store,
            "SELECT files = 0 AND pruned_seq = 0 AND 0 NOT IN (SELECT mode FROM entry) FROM state" NOT_RECURRING, "")) {
        sql_script(&s->store, "DELETE FROM seeded; UPDATE state SET epoch = epoch + 1, token = 0");
    }
    sql_end(&s->store);
    sync_store_read_state(s);
}

/* Surveys this member's directories, and writes its settings and its offer into the store, once for each epoch. */
void agreement_register(struct sync *s, struct agreement *a)
{
    struct survey survey;

    note_first_holder(s);
    if (a->omits_content && !deferral_is_allowed(s)) { /* another member has come, and may have the same files */
        a->epoch = 0;
    }
    if (a->epoch == s->stored.epoch) {
        return;
    }
    if (a->epoch == 0) { /* the offer of an earlier start must not count while the files are read */
        sql_run(&s->store, "UPDATE member SET epoch = 0 WHERE id = ?", "i", s->member);
        sync_store_read_state(s);
        if (!s->is_collecting) {
            reseed_if_empty(s);
        }
    }
    survey = survey_directories(s);
    sql_run(&s->store,
        "INSERT INTO member(names, exclusions, epoch, digest, files, id) VALUES(?1, ?2, ?3, nullif(?4, x''), ?5, ?6) "
        "ON CONFLICT(id) DO UPDATE SET (names, exclusions, epoch, digest, files) = (?1, ?2, ?3, nullif(?4, x''), ?5)",
        "ttibii", SETTINGS(s), s->stored.epoch, survey.digest, survey.has_news ? sizeof survey.digest : 0,
        survey.n_files, s->member);
    if (sync_ok(s)) {
        *a = (struct agreement){.epoch = s->stored.epoch,
            .has_digest = survey.has_news,
            .prevails = survey.prevails,
            .omits_content = survey.omits_content,
            .heard_ms = clock_ms()};
    }
}

/* ---- the decision ---- */

bool agreement_is_in_force(const struct sync *s)
{
    return strcmp(s->stored.names, s->settings->names) == 0 &&
           strcmp(s->stored.exclusions, s->settings->exclusions) == 0;
}

/* Returns whether most members have this member's settings, and this machine has every seeded directory. Without one of
 * those, it would run the program without its files. */
static bool has_majority(struct sync *s)
{
    int64_t n_all = sql_run(&s->store, "SELECT count(*) FROM " MEMBERS, "");
    int64_t n_same = sql_run(&s->store, "SELECT count(*) FROM " MEMBERS " WHERE " SAME, "tt", SETTINGS(s));
    int64_t n_lacking = sql_run(&s->store, "SELECT count(*) FROM seeded", "");

    for (unsigned i = 0; i < s->n_directories; i++) {
        n_lacking -= s->directories[i].is_seeded;
    }
    return n_lacking == 0 && 2 * n_same > n_all;
}

/* Returns whether to go on waiting for another member's offer, and writes the reason into `a`. */
static bool lacks_offer(struct sync *s, struct agreement *a, uint64_t timeout_ms)
{
    sqlite3_stmt *row = sql_query(&s->store,
        "SELECT address, state != 'up' OR id IN (SELECT member FROM temp.dust_programs), id FROM temp.dust_members "
        "WHERE (role = 'voter' OR state != 'down') AND id NOT IN (SELECT id FROM " OFFERS ") ORDER BY 2 DESC",
        "tti", SETTINGS(s), s->stored.epoch);

    if (row == NULL) {
        return false;
    }

    /* A member that runs a program, or is not up, is waited for without limit. The timeout applies only to members that
     * are up and run no program. */
    if (sqlite3_column_int(row, 1)) {
        a->heard_ms = clock_ms();
    }
    snprintf(a->reason, sizeof a->reason,
        "member %s at %.100s has not said yet which files it has. %s. To go on without it, run " USE
        " on the machine that has the files",
        sql_text(row, 2), sql_text(row, 0),
        sqlite3_column_int(row, 1) ? "Start it with the same flags" : "If it runs no program, this wait ends by itself",
        s->settings->shown);
    sqlite3_reset(row);
    return clock_ms() - a->heard_ms < timeout_ms;
}

static int64_t count_digests(struct sync *s)
{
    return sql_run(&s->store, "SELECT count(DISTINCT digest) FROM " OFFERS, "tti", SETTINGS(s), s->stored.epoch);
}

/* Compares the members' offers, and decides whether this member may seed the new directories. */
static enum sync_wait judge_offers(struct sync *s, struct agreement *a)
{
    int64_t n_digests = count_digests(s);

    if (lacks_offer(s, a, n_digests != 0 ? IDLE_MEMBER_MS : IDLE_MEMBER_EMPTY_MS)) {
        return SYNC_WAIT_OFFER;
    }

    /* Each query sees its own version of the store, so the last offer may have arrived since the count. */
    if (count_digests(s) != n_digests) {
        snprintf(a->reason, sizeof a->reason, STILL_COMPARING);
        return SYNC_WAIT_OFFER;
    }

    /* The last holder settles a disagreement by choosing itself. The next call of `judge` sees that choice. */
    if (n_digests > 1 && a->prevails && s->stored.holder == s->member) {
        sql_run(&s->store, "UPDATE member SET is_chosen = 1 WHERE id = ?", "i", s->member);
        return SYNC_WAIT_SEEDER;
    }
    if (n_digests > 1) {
        snprintf(a->reason, sizeof a->reason,
            "the machines have different files. Run " USE " on the one whose files the program is to get. The others "
            "then set theirs aside",
            s->settings->shown);
        return SYNC_WAIT_CHOICE;
    }

    /* The offers agree. Any member that has the files may seed; if none has any, every member may. */
    return n_digests == 0 || a->has_digest ? SYNC_WAIT_NONE : SYNC_WAIT_SEEDER;
}

/* Decides what this member has to wait for before it may take the lock. */
static enum sync_wait judge(struct sync *s, struct agreement *a)
{
    bool seeds = agreement_adds_files(s);
    int64_t chosen;

    if (!seeds && agreement_is_in_force(s)) {
        return deferral_holds_back(s) ? SYNC_WAIT_SEEDER : SYNC_WAIT_NONE;
    }

    /* A choice of one member overrides the offers and the majority. But no member proceeds before it has made its offer
     * for the current epoch. */
    chosen = sql_run(&s->store, "SELECT id FROM " MEMBERS " WHERE is_chosen", "");
    if (a->epoch != s->stored.epoch || chosen != 0) {
        return a->epoch == s->stored.epoch && chosen == s->member ? SYNC_WAIT_NONE : SYNC_WAIT_SEEDER;
    }

    /* Changing the settings in force takes a majority, so that one forgotten flag does not end the replication. */
    if (s->stored.names[0] != '\0' && !agreement_is_in_force(s) && !has_majority(s)) {
        snprintf(a->reason, sizeof a->reason,
            "the cluster has other --files, --files-exclude or --data than this member. Start all members with the "
            "same. To put this member's in force without the others, run " USE,
            s->settings->shown);
        return SYNC_WAIT_SETTINGS;
    }
    return seeds ? judge_offers(s, a) : SYNC_WAIT_NONE;
}

/* Names the member that is to store its files first: the chosen one, or else one that has offered files. Of several, it is one that can. */
static enum sync_wait explain_seeder(struct sync *s, struct agreement *a)
{
    sqlite3_stmt *row = sql_query(&s->store,
        "SELECT id, address, state = 'down', id NOT IN (SELECT member FROM temp.dust_programs) FROM " MEMBERS
        " WHERE is_chosen OR (" SAME " AND epoch = ?3 AND digest IS NOT NULL) ORDER BY is_chosen IS TRUE DESC, 3, 4",
        "tti", SETTINGS(s), s->stored.epoch);
    bool is_down, is_absent;

    if (row == NULL || sqlite3_column_int64(row, 0) == s->member) {
        sqlite3_reset(row);
        snprintf(a->reason, sizeof a->reason, STILL_COMPARING);
        return SYNC_WAIT_SEEDER;
    }
    is_down = sqlite3_column_int(row, 2) != 0;
    is_absent = is_down || sqlite3_column_int(row, 3) != 0;
    if (is_absent) {
        snprintf(a->reason, sizeof a->reason,
            "member %s at %.100s has the files, and is to store them first, but %s. Start it. To go on without its "
            "files, run " USE " on the machine whose files the program is to get",
            sql_text(row, 0), sql_text(row, 1), is_down ? "it is down" : "its `dust run` does not answer",
            s->settings->shown);
    } else {
        snprintf(a->reason, sizeof a->reason, "member %s at %.100s has the files, and stores them first",
            sql_text(row, 0), sql_text(row, 1));
    }
    sqlite3_reset(row);
    return is_absent ? SYNC_WAIT_ABSENT_SEEDER : SYNC_WAIT_SEEDER;
}

enum sync_wait agreement_judge(struct sync *s, struct agreement *a)
{
    enum sync_wait wait = judge(s, a);

    if (wait == SYNC_WAIT_SEEDER) {
        wait = explain_seeder(s, a);
    }
    return sync_ok(s) ? wait : SYNC_WAIT_FAILURE;
}

void agreement_enact(struct sync *s)
{
    bool has_changed = !agreement_is_in_force(s);

    sql_script(&s->store, "DELETE FROM seeded; UPDATE member SET is_chosen = 0");
    for (const struct sync_directory *d = s->directories; d < s->directories + s->n_directories; d++) {
        has_changed = has_changed || is_to_seed(d);
        sql_run(&s->store, "INSERT INTO seeded VALUES(?)", "t", d->name);
    }
    sql_run(&s->store, "UPDATE state SET names = ?, exclusions = ?, epoch = epoch + ?, holder = ?", "ttii", SETTINGS(s),
        (int64_t)has_changed, s->member);
}
