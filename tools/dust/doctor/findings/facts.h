/* facts - one member's tables, from which the doctor makes its findings. */
#ifndef DUST_TOOLS_DOCTOR_FACTS_H
#define DUST_TOOLS_DOCTOR_FACTS_H

#include <stdbool.h>
#include <stddef.h>

enum fact_table {
    FACTS_STATUS,
    FACTS_MEMBERS,
    FACTS_HEALTH,
    FACTS_ARCHIVES,
    FACTS_DATABASES,
    FACTS_PROGRAMS,
    FACTS_FEEDS,
    FACTS_LOCKS,
    FACTS_REPORTS,
    FACTS_STARTS,
    FACT_TABLES
};

/* The rows of FACTS_DATABASES. With all of them, a file that was deleted while its database slept is found at once. */
#define ALL_DATABASES "SELECT name, state, error, path, id FROM temp.dust_all_databases"
#define TROUBLED_DATABASES ALL_DATABASES " WHERE error IS NOT NULL ORDER BY name"

struct facts {
    const char *path;  /* of the member, as the user has given it */
    const char *first; /* the real path of its first database */
    bool is_watched;   /* the doctor looks again and again, so it cannot miss a short trouble */
    bool is_public;    /* the reader is not on this machine, and must not see a program's arguments */

    /* A value of the table dust_members, dust_health and so on, as text; or of dust_status, which counts as one row. NULL if it is
     * NULL, or there is no such table, row or column. It must stay valid. */
    const char *(*value)(void *tables, enum fact_table table, size_t row, const char *column);
    void *tables;
};

#endif
