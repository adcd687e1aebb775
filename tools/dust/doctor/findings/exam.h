/* exam - how the doctor's checks read the facts. Only for those files, so the names are short. */
#ifndef DUST_TOOLS_DOCTOR_EXAM_H
#define DUST_TOOLS_DOCTOR_EXAM_H

#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>

#include "raft/identity/start_record.h"
#include "raft/identity/start_values.h"
#include "raft/net/roster.h"
#include "tools/dust/doctor/findings/facts.h"
#include "tools/dust/doctor/findings/finding_list.h"

#define NO_ROW SIZE_MAX
#define say sqlite3_mprintf

struct listed_member {
    size_t row, health, report; /* in FACTS_MEMBERS, FACTS_HEALTH and FACTS_REPORTS */
    long long id;
    const char *address, *version;
    bool is_voter, is_up, is_down, is_self, is_leader;
    bool is_current; /* its report and its start records say how it is now */
};

struct exam {
    const struct facts *facts;
    struct findings *out;
    char *db; /* the path, quoted for a shell */
    long long self;
    size_t n_members;
    size_t n_starts, n_records; /* in FACTS_STARTS: the services, which come first, and all with the auxiliary ones */
    size_t member_rows[ROSTER_MAX]; /* in FACTS_MEMBERS, without the members that are gone and not missed */
    unsigned voters, voters_up;
};

void exam_init(struct exam *x, const struct facts *facts, struct findings *out);
void exam_deinit(struct exam *x);

/* The first row that has this number in the column, or NO_ROW. */
size_t exam_find(const struct exam *x, enum fact_table table, const char *column, long long value);

/* `position` is less than n_members, or NO_ROW. */
struct listed_member exam_member_at(const struct exam *x, size_t position);
struct listed_member exam_member(const struct exam *x, long long id);

/* Another member that is up and not slow, and votes or does not. 0: there is none. */
long long exam_sound_member(const struct exam *x, bool is_voter, long long except);

bool exam_has_leader(const struct exam *x);

static inline const char *text(const struct exam *x, enum fact_table table, size_t row, const char *column)
{
    return row != NO_ROW ? x->facts->value(x->facts->tables, table, row, column) : NULL;
}

static inline long long number(const struct exam *x, enum fact_table table, size_t row, const char *column)
{
    const char *value = text(x, table, row, column);

    return value != NULL ? strtoll(value, NULL, 10) : 0;
}

static inline bool is(const char *value, const char *word)
{
    return value != NULL && strcmp(value, word) == 0;
}

static inline long long health(const struct exam *x, const struct listed_member *m, const char *column)
{
    return number(x, FACTS_HEALTH, m->health, column);
}

static inline const char *reported(const struct exam *x, const struct listed_member *m, const char *column)
{
    return text(x, FACTS_REPORTS, m->report, column);
}

/* A field of a row of FACTS_STARTS. Never NULL. */
static inline const char *started(const struct exam *x, size_t row, enum start_field field)
{
    const char *value = text(x, FACTS_STARTS, row, start_field_name(field));

    return value != NULL ? value : "";
}

/* A value that the process of a row of FACTS_STARTS has published, or "". It lasts until the end of the block. */
#define PUBLISHED(x, row, name) start_value(started(x, row, START_STATUS), name, (char[1024]){0}, 1024)

/* Returns whether a recorded command line has the flag. `flag` begins with a space, and may include its value. */
static inline bool has_flag(const char *words, const char *flag)
{
    const char *at = strstr(words, flag);

    return at != NULL && (at[strlen(flag)] == ' ' || at[strlen(flag)] == '\0');
}

static inline long long started_on(const struct exam *x, size_t row)
{
    return number(x, FACTS_STARTS, row, "member");
}

#endif
