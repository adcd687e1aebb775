#include "tools/dust/doctor/findings/protection.h"

#include "raft/identity/label.h"
#include "tools/dust/common/shell_word.h"
#include "vfs/paths/data_dir.h"

#define say sqlite3_mprintf
#define REMOVAL_LOOKS 5U

// clang-format off
#define CLUSTER "?1" /* see prepare */
#define NOW "CAST(strftime('%s') AS INTEGER)"

/* `base` is the number of members or voters when `expected` was set. */
#define TABLES \
    "CREATE TABLE IF NOT EXISTS protection(kind PRIMARY KEY, expected, base, cluster) WITHOUT ROWID;" \
    "CREATE TABLE IF NOT EXISTS lost_history(url, member, expected, since, until, PRIMARY KEY(url, member)) WITHOUT ROWID;"

/* Takes the place of the table before that exists. */
#define NO_MEMORY "protection(kind, expected, base, cluster) AS (SELECT 0, 0, 0, 0 WHERE 0), "

/* The members, without those that are spares until they return. Their going counts like a removal. */
#define MEMBERS \
    "(SELECT * FROM temp.dust_members WHERE NOT instr(" \
    "  ifnull((SELECT ',' || value || ',' FROM temp.dust_status WHERE name = 'away'), ''), ',' || id || ','))"

/* What each member has. `founders` is its --bootstrap-expect, if --join names as many. `dust setup` gives that flag to a lone machine too. */
#define MACHINES \
    "start AS (SELECT member, kind, boot, " \
    "  (state != 'stopped') * (length(other_flags) - length(replace(other_flags, ' --archive ', ' --archive'))) AS archives, " \
    "  CAST(substr(join_flags, instr(join_flags, '-expect ') + 8) AS INTEGER) * (join_flags LIKE '%-expect %') AS founders, " \
    "  length(join_flags) - length(replace(join_flags, ',', '')) + 1 AS addresses FROM temp.dust_starts), " \
    "machine AS (SELECT role = 'voter' AS votes, total(kind = 'lock') > 0 AS runs, total(archives) AS archives, " \
    "  id IN (SELECT id FROM temp.dust_health WHERE archive_lag_ms NOTNULL) AS uploads, " \
    "  total(boot = 'enabled') > 0 AS boots, total(boot != '') > 0 AS has_unit, " \
    "  ifnull(max(founders * (founders <= addresses)), 0) AS founders " \
    "  FROM " MEMBERS " LEFT JOIN start ON member = id GROUP BY id), "

/* For each kind: how many the cluster has, how many of those are meant to last, how many it was first told to have, and the
 * number up to which nothing need be remembered. */
#define MEASURES MACHINES \
    "measure(kind, have, lasting, told, least, base) AS (" \
    "  SELECT 'voters', sum(votes), sum(votes), max(founders), 1, sum(votes) FROM machine UNION ALL " \
    "  SELECT 'machines', sum(runs), sum(runs), 0, 1, count(*) FROM machine UNION ALL " \
    "  SELECT 'archives', sum(max(archives, uploads)), sum(archives), 0, 0, count(*) FROM machine UNION ALL " \
    "  SELECT 'boot', sum(boots), sum(boots), sum(has_unit), 0, count(*) FROM machine), " \
    "judged AS (SELECT m.*, p.expected AS before, p.base AS base_before, p.cluster, p.cluster IS " CLUSTER " AS is_same, " \
    "  max(lasting, CASE WHEN p.kind IS NULL THEN told WHEN p.cluster IS NOT " CLUSTER " THEN p.expected " \
    "  ELSE max(p.expected - max(p.base - m.base, 0), kind = 'archives' AND p.expected > 0) END) AS expected " \
    "  FROM measure m LEFT JOIN protection p USING (kind) WHERE m.base > 0) "

/* The rows that are to be written. Until a recovered cluster has caught up, its row keeps the former id. */
#define CHANGES \
    "SELECT kind, expected, base, CASE WHEN is_same OR have >= expected THEN " CLUSTER " ELSE cluster END FROM judged " \
    "WHERE CASE WHEN before IS NULL THEN expected > least WHEN is_same THEN (expected, base) != (before, base_before) " \
    "ELSE have >= expected END"
#define NOT_REMOVALS " AND NOT (is_same AND base < base_before)"

/* A member that is down or has just started has a finding of its own, and what it runs is not known. */
#define LACKS \
    "SELECT kind, have, expected FROM judged WHERE have < expected AND (kind = 'voters' OR NOT EXISTS(" \
    "SELECT 1 FROM " MEMBERS " WHERE state = 'down' OR id NOT IN (SELECT id FROM temp.dust_reports WHERE is_current)))"
// clang-format on

/* Prepares the first statement of *sql with the cluster's id, and moves *sql past it. Returns NULL after a failure. */
static sqlite3_stmt *prepare(sqlite3 *store, const char **sql)
{
    sqlite3_stmt *stmt = NULL;
    struct label label;

    if (sqlite3_prepare_v2(store, *sql, -1, &stmt, sql) != SQLITE_OK || sqlite3_bind_parameter_count(stmt) == 0) {
        return stmt;
    }
    if (label_load(DATA_DIR(sqlite3_db_filename(store, "main")), &label, NULL) != DUST_OK ||
        sqlite3_bind_blob(stmt, 1, &label.cluster, sizeof label.cluster, SQLITE_TRANSIENT) != SQLITE_OK) {
        sqlite3_finalize(stmt);
        return NULL;
    }
    return stmt;
}

static bool run(sqlite3 *store, const char *sql)
{
    bool is_done = true;

    while (is_done && *sql != '\0') {
        sqlite3_stmt *stmt = prepare(store, &sql);

        is_done = stmt != NULL && sqlite3_step(stmt) == SQLITE_DONE;
        sqlite3_finalize(stmt);
    }
    return is_done;
}

static bool has_row(sqlite3 *store, const char *sql)
{
    sqlite3_stmt *row = prepare(store, &sql);
    bool is_found = row != NULL && sqlite3_step(row) == SQLITE_ROW;

    sqlite3_finalize(row);
    return is_found;
}

static bool has_memory(sqlite3 *store)
{
    return has_row(store, "SELECT 1 FROM sqlite_master WHERE name = 'protection'");
}

/* Runs the SQL as one transaction, in which the tables exist. */
static bool change(sqlite3 *store, const char *sql)
{
    bool is_done = sql != NULL && run(store, "BEGIN IMMEDIATE;" TABLES) && run(store, sql) && run(store, "COMMIT");

    if (!sqlite3_get_autocommit(store)) {
        sqlite3_exec(store, "ROLLBACK", NULL, NULL, NULL);
    }
    return is_done;
}

/* ---- remembering ---- */

void protection_remember(sqlite3 *store, unsigned *n_waits)
{
    if (!has_row(store, has_memory(store) ? "WITH " MEASURES CHANGES : "WITH " NO_MEMORY MEASURES CHANGES)) {
        *n_waits = 0;
    } else if (++*n_waits > REMOVAL_LOOKS) {
        change(store, "WITH " MEASURES "REPLACE INTO protection " CHANGES);
    } else {
        change(store, "WITH " MEASURES "REPLACE INTO protection " CHANGES NOT_REMOVALS);
    }
}

bool protection_expect_archive(sqlite3 *store)
{
    return (has_memory(store) && has_row(store, "SELECT 1 FROM protection WHERE kind = 'archives' AND expected > 0")) ||
           change(store, "REPLACE INTO protection SELECT 'archives', 1, count(*), " CLUSTER " FROM " MEMBERS);
}

bool protection_note_history(sqlite3 *store, const char *url, struct history_span span)
{
    char *rows = say("FROM lost_history WHERE url = %Q AND member = dust_id() AND expected >= %lld", url, span.since_s);
    char *query = say("SELECT 1 %s", rows), *sql = NULL;
    bool is_done = true;

    if (span.since_s > span.expected_s) {
        sql = say("INSERT INTO lost_history VALUES(%Q, dust_id(), %lld, %lld, %lld) "
                  "ON CONFLICT(url, member) DO UPDATE SET since = excluded.since, until = excluded.until",
            url, span.expected_s, span.since_s, span.since_s + span.keep_s);
        is_done = change(store, sql);
    } else if (rows != NULL && query != NULL && has_row(store, query)) {
        sql = say("DELETE %s", rows);
        is_done = change(store, sql);
    }
    sqlite3_free(rows);
    sqlite3_free(query);
    sqlite3_free(sql);
    return is_done;
}

bool protection_accept(sqlite3 *store)
{
    return change(store,
        "DELETE FROM lost_history; WITH " MEASURES "REPLACE INTO protection SELECT kind, have, base, " CLUSTER
        " FROM judged WHERE kind IN (SELECT kind FROM (" LACKS "))");
}

/* ---- the findings ---- */

static const struct lack {
    const char *kind;
    enum finding_check check;
    const char *what, *advice;
} lacks[] = {
    {"voters", CHECK_FEWER_VOTERS, "voters",
        "It survives fewer failures than it should. Start the other machines, and `dust promote` any that does not "
        "vote"},
    {"machines", CHECK_FEWER_MACHINES, "machines that can run the program",
        "A failover has fewer places to go. Start the service, or its `dust run`, on the others"},
    {"archives", CHECK_FEWER_ARCHIVES, "archivers",
        "New commits may not be backed up. Give each machine --archive and its key again, and restart it. An "
        "invitation has neither"},
    {"boot", CHECK_NOT_AT_BOOT, "machines that start dust at boot",
        "The others stay down after a power cut. Run `sudo systemctl enable` for the service on each machine, and "
        "`dust doctor` where it is enabled"},
};

static void add(const char *path, enum finding_check check, char *problem, const char *advice, struct findings *out)
{
    findings_add(out, (struct finding){FINDING_WARNING, check, 0, problem,
                          say("%s. Only to accept less protection for good, which ends all such warnings:", advice),
                          say("dust doctor --accept %z", shell_word(path))});
}

static void find_lacks(const char *path, sqlite3 *store, struct findings *out)
{
    const char *sql = has_memory(store) ? "WITH " MEASURES LACKS : "WITH " NO_MEMORY MEASURES LACKS;
    sqlite3_stmt *row = prepare(store, &sql);

    while (row != NULL && sqlite3_step(row) == SQLITE_ROW) {
        for (const struct lack *l = lacks; l < lacks + sizeof lacks / sizeof lacks[0]; l++) {
            if (sqlite3_stricmp(l->kind, (const char *)sqlite3_column_text(row, 0)) == 0) {
                add(path, l->check,
                    say("The cluster has fewer %s than it had or was set up for: %d of %d", l->what,
                        sqlite3_column_int(row, 1), sqlite3_column_int(row, 2)),
                    l->advice, out);
            }
        }
    }
    sqlite3_finalize(row);
}

static void find_lost_history(const char *path, sqlite3 *store, struct findings *out)
{
    static const char sql[] = "SELECT url, strftime('%Y-%m-%dT%H:%M:%SZ', max(since), 'unixepoch') FROM lost_history "
                              "WHERE until > " NOW " GROUP BY url";
    sqlite3_stmt *row = NULL;

    if (has_memory(store)) {
        sqlite3_prepare_v2(store, sql, -1, &row, NULL);
    }
    while (row != NULL && sqlite3_step(row) == SQLITE_ROW) {
        add(path, CHECK_ARCHIVE_HISTORY_LOST,
            say("The archive %s has lost history from before %s, which --keep was to keep", sqlite3_column_text(row, 0),
                sqlite3_column_text(row, 1)),
            "`dust verify` shows what can be restored. Find out what deletes its objects or moves them to cold "
            "storage, and put them "
            "back if you can",
            out);
    }
    sqlite3_finalize(row);
}

void protection_findings(const char *path, sqlite3 *store, struct findings *out)
{
    find_lacks(path, store, out);
    find_lost_history(path, store, out);
}
