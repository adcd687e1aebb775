/* key_reload - take new cluster keys into use when app.db-dust/key changes. Event loop thread only. */
#ifndef DUST_RAFT_HEALTH_KEY_RELOAD_H
#define DUST_RAFT_HEALTH_KEY_RELOAD_H

struct node;

/* Allocate the state. NULL: out of memory. */
struct key_reload *key_reload_new(void);

/* Start a check if one is due. */
void key_reload_tick(struct node *n);

#endif
