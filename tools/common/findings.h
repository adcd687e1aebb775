/* findings - what is wrong or risky in a cluster, as one member's tables show it. `dust doctor` prints them, and the
 * console gets them from /status. It keeps no state, and asks nobody. Any thread. */
#ifndef DUST_TOOLS_COMMON_FINDINGS_H
#define DUST_TOOLS_COMMON_FINDINGS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum fact_table {
    FACTS_STATUS,
    FACTS_MEMBERS,
    FACTS_HEALTH,
    FACTS_ARCHIVES,
    FACTS_DATABASES,
    FACTS_PROGRAMS,
    FACTS_FEEDS,
    FACT_TABLES
};

/* The rows of FACTS_DATABASES. With all of them, a file that was deleted while its database slept is found too. */
#define ALL_DATABASES "SELECT name, state, error, path, id FROM temp.dust_databases"
#define TROUBLED_DATABASES ALL_DATABASES " WHERE error IS NOT NULL ORDER BY name"

struct facts {
    const char *path; /* of the database, for the commands */

    /* A value of dust_members, dust_health, dust_archives, dust_databases, dust_programs or dust_feeds, as text; or of
     * dust_status, which counts as one row. NULL if it is NULL, or there is no such table, row or column. It must stay valid. */
    const char *(*value)(void *tables, enum fact_table table, size_t row, const char *column);
    void *tables;
};

enum finding_level { FINDING_ADVICE, FINDING_WARNING, FINDING_CRITICAL };

struct finding {
    enum finding_level level;
    const char *check; /* its kind, for programs */
    int64_t member;    /* 0: it is about the cluster */
    char *problem;     /* one sentence, without its full stop */
    char *advice;      /* whole sentences, which lead up to the command */
    char *command;
};

struct findings {
    struct finding *list; /* the worst first */
    size_t n;
    bool is_incomplete; /* memory has run out */
};

/* Why a member's tables cannot be read. */
enum silence { SILENCE_NOT_RUNNING, SILENCE_STALLED, SILENCE_CANNOT_OPEN };

/* These add to `out`, which begins as zeros. */
void findings_examine(const struct facts *facts, struct findings *out);
void findings_of_silent_member(const char *path, enum silence why, struct findings *out);

/* It reads the summary in the data directory of `first`, and looks at the directories (local_files.h) and at the
 * member's file system. `has_data`: the member has a database that is not empty. */
void findings_of_local_files(const char *path, const char *first, bool has_data, struct findings *out);

/* Takes over the texts. Findings of one level stay in the order in which they were added. */
void findings_add(struct findings *all, struct finding f);

void findings_free(struct findings *all);

const char *finding_level_name(enum finding_level level);

#endif
