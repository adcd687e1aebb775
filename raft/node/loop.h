/* loop - what the event loop does before it sleeps, and at each tick. Event loop thread only. */
#ifndef DUST_RAFT_NODE_LOOP_H
#define DUST_RAFT_NODE_LOOP_H

struct node;

/* Allocate the state. NULL: out of memory. */
struct event_loop *loop_new(void);

/* Create the handles in a new event loop, and close them. */
void loop_open(struct node *n);
void loop_close(struct node *n);

/* Start the ticks alone, for a member that is waiting to restart; or the ticks and loop_before_sleep. */
void loop_start_ticks(struct node *n);
void loop_start(struct node *n);

/* The libraft instance has been closed: forget its state, term and leader. */
void loop_reset(struct node *n);

/* React to what has changed inside libraft: a failure, applied entries, a new term or leader. */
void loop_check_raft(struct node *n);

/* Propose, write and send what this loop iteration has collected. */
void loop_before_sleep(struct node *n);

#endif
