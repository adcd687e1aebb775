#include "tools/dust/http/sql/change_counts.h"

#include <stddef.h>

void change_counter_set(struct change_counter *counter, struct change_counts counts)
{
    counter->carried = counts;
    counter->own_total = sqlite3_total_changes64(counter->db);
    sqlite3_set_last_insert_rowid(counter->db, counts.last_rowid);
}

struct change_counts change_counter_get(const struct change_counter *counter)
{
    int64_t since = sqlite3_total_changes64(counter->db) - counter->own_total;

    return (struct change_counts){
        .last_rowid = sqlite3_last_insert_rowid(counter->db),
        .changes = since != 0 ? sqlite3_changes64(counter->db) : counter->carried.changes,
        .total = counter->carried.total + since,
    };
}

static void sql_changes(sqlite3_context *context, int, sqlite3_value **)
{
    sqlite3_result_int64(context, change_counter_get(sqlite3_user_data(context)).changes);
}

static void sql_total_changes(sqlite3_context *context, int, sqlite3_value **)
{
    sqlite3_result_int64(context, change_counter_get(sqlite3_user_data(context)).total);
}

int change_counter_install(struct change_counter *counter, sqlite3 *db)
{
    const int flags = SQLITE_UTF8 | SQLITE_INNOCUOUS;
    int rc = sqlite3_create_function(db, "changes", 0, flags, counter, sql_changes, NULL, NULL);

    if (rc != SQLITE_OK) {
        return rc;
    }
    return sqlite3_create_function(db, "total_changes", 0, flags, counter, sql_total_changes, NULL, NULL);
}
