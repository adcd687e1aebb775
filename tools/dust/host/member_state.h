/* member_state - what a host (host.h) sees of its member, and the lines that it logs when that changes. */
#ifndef DUST_TOOLS_DUST_MEMBER_STATE_H
#define DUST_TOOLS_DUST_MEMBER_STATE_H

#include <sqlite3.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct member_state {
    ino_t data_directory;
    int64_t host_pid;
    bool is_caught_up, has_other_voters;
    bool is_leaving, was_removed;
    uint64_t cut_off_ms; /* since when it has not reached the leader or a majority; 0: it does */
    bool stays_cut_off;  /* for longer than an election takes */
    bool is_half_left;   /* it is out of its cluster, but its file is not plain yet */
    bool has_left;       /* without a connection, that includes a data directory that was replaced */
    char role[16], self[320], leader[320], members[9800], failure[1024];
};

void member_state_init(struct member_state *s, const char *first);

/* Updates the state from the member's tables.
 * Without a connection it asks as `dust ready` does, so it neither delays the checkpoint at a program's last close, nor keeps
 * the program from replacing the file. */
void member_state_look(struct member_state *s, const char *first, sqlite3 *db);

bool member_state_is_ready(const struct member_state *s);
bool member_state_has_failed(const struct member_state *s);

/* `name` is what the user calls the member. */
void member_state_log_changes(const struct member_state *was, const struct member_state *now, const char *name);

/* Asks the host process for the address of any member. Returns false if that is not known. */
bool member_state_address_of(const char *first, uint64_t id, char *out, size_t size);

/* A further sentence for a message about a wait, which names the voters that are not known to be up. It may be empty. Returns `out`. */
#define ABSENT_VOTERS_SIZE 512
const char *member_state_absent_voters(const char *first, char out[ABSENT_VOTERS_SIZE]);

#endif
