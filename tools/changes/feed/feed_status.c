#include "tools/changes/feed/feed_status.h"

#include <stdlib.h>
#include <string.h>

#include "raft/identity/start_values.h"
#include "vfs/util/wall_clock.h"

#define SILENT_MS 10000U
#define ROUNDING_MS 1100 /* ages come in whole seconds */

/* Returns when something of this age began. That stays `known_ms` unless it differs by more than the rounding. */
static long long beginning_ms(long long known_ms, uint32_t age_s)
{
    long long ms = (long long)(wall_clock_us() / 1000) - age_s * 1000LL;

    if (age_s == 0) {
        return 0;
    }
    return llabs(ms - known_ms) > ROUNDING_MS ? ms : known_ms;
}

void feed_status_publish(struct feed_status *s, const char *first, struct feed_report report)
{
    char values[START_VALUES_SIZE] = "";
    struct start_record record = {{[START_KIND] = report.kind, [START_STATUS] = values}};

    s->behind_since_ms = beginning_ms(s->behind_since_ms, report.lag_s);
    s->lost_ms = beginning_ms(s->lost_ms, report.loss_age_s);
    start_values_set(values, "state", report.state);
    start_values_set(values, "problem", report.problem);
    start_values_set_number(values, "http_status", report.http_status);
    start_values_set_number(values, "behind_since_ms", s->behind_since_ms);
    start_values_set_number(values, "lost_ms", s->lost_ms);

    if (start_file_write(&s->file, DATA_DIR(first), &record) || strcmp(report.state, "standby") == 0) {
        start_file_remove(&s->second_file);
    } else {
        record.field[START_NAME] = "second";
        (void)start_file_write(&s->second_file, DATA_DIR(first), &record);
    }
    start_file_renew(&s->file, SILENT_MS);
    start_file_renew(&s->second_file, SILENT_MS);
}

void feed_status_withdraw(struct feed_status *s)
{
    start_file_remove(&s->file);
    start_file_remove(&s->second_file);
}
