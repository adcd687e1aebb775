#include "tools/dust/changes/feed/feed_status.h"

#include <string.h>

#define SILENT_MS 10000U

void feed_status_publish(struct feed_status *s, const char *first, struct feed_report report)
{
    struct start_record record = {{[START_KIND] = report.kind, [START_STATUS] = s->values}};

    start_values_set(s->values, "state", report.state);
    start_values_set(s->values, "problem", report.problem);
    start_values_set_number(s->values, "http_status", report.http_status);
    start_values_set_age(s->values, "behind_since_ms", report.lag_s * UINT64_C(1000));
    start_values_set_age(s->values, "lost_ms", report.loss_age_s * UINT64_C(1000));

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
