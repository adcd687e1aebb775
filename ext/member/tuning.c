/* The settings of a member's background work; see tuning.h. */
#include "ext/member/tuning.h"

#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include "vfs/util/tuning_limits.h"

static const struct setting {
    const char *parameter;
    const char *variable;
    const char *unit;
    size_t offset; /* of its uint32_t in struct database_options */
    uint32_t initial;
    uint32_t max;
} settings[] = {
    {"checkpoint_age", "DUST_CHECKPOINT_AGE", "milliseconds", offsetof(struct database_options, checkpoint_age_ms),
        5000, CHECKPOINT_AGE_MAX_MS},
    {"scrub_rate", "DUST_SCRUB_RATE", "KiB per second", offsetof(struct database_options, scrub_kib_per_s), 2048,
        SCRUB_RATE_MAX_KIB},
    {"scrub_interval", "DUST_SCRUB_INTERVAL", "milliseconds", offsetof(struct database_options, scrub_interval_ms),
        6 * 3600 * 1000, SCRUB_INTERVAL_MAX_MS},
};
#define N_SETTINGS (sizeof settings / sizeof settings[0])

static void store(struct database_options *o, const struct setting *s, uint32_t value)
{
    memcpy((char *)o + s->offset, &value, sizeof value);
}

static int parse(struct database_options *o, const struct setting *s, const char *name, const char *text, struct err *e)
{
    const char *digits = text + strspn(text, " \t");
    char *end;
    unsigned long long value = strtoull(digits, &end, 10);

    if (*digits < '0' || *digits > '9' || end[strspn(end, " \t\r\n")] != '\0' || value > s->max) {
        return err_set(e, DUST_MISUSE, "%s: \"%s\" is not a number of %s from 0 to %u", name, text, s->unit, s->max);
    }
    store(o, s, (uint32_t)value);
    return DUST_OK;
}

static int read_variable(struct database_options *o, const struct setting *s, struct err *e)
{
    const char *text = getenv(s->variable);

    return text != NULL && *text != '\0' ? parse(o, s, s->variable, text, e) : DUST_OK;
}

void tuning_init(struct database_options *o)
{
    for (size_t i = 0; i < N_SETTINGS; i++) {
        store(o, &settings[i], settings[i].initial);
        read_variable(o, &settings[i], NULL);
    }
}

int tuning_check_environment(struct err *e)
{
    struct database_options unused;
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < N_SETTINGS; i++) {
        rv = read_variable(&unused, &settings[i], e);
    }
    return rv;
}

int tuning_set(struct database_options *o, const char *parameter, const char *value, struct err *e)
{
    for (size_t i = 0; i < N_SETTINGS; i++) {
        if (strcmp(parameter, settings[i].parameter) == 0) {
            return parse(o, &settings[i], parameter, value, e);
        }
    }
    return DUST_NOTFOUND;
}
