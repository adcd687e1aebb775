/* sql_intent - whether SQL may write, judged from its words, because `dust sql` has to know before it opens the file. */
#ifndef DUST_TOOLS_DUST_SQL_INTENT_H
#define DUST_TOOLS_DUST_SQL_INTENT_H

enum sql_intent {
    SQL_READS,   /* it may write to temporary tables that it creates with AS SELECT */
    SQL_VACUUMS, /* VACUUM INTO creates a file, but changes no row */
    SQL_WRITES
};

/* The highest of all the statements. */
enum sql_intent sql_intent_of(const char *sql);

#endif
