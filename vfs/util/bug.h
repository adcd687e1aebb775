/* bug - faults put in on purpose, one in a build, by the build option `bug`: tests/faults and tests/sim have to find
 * each. This is the only list of them. Without the option every BUG() is 0 and nothing is left of it. */
#ifndef DUST_VFS_BUG_H
#define DUST_VFS_BUG_H

#define BUG_ACK 1        /* a commit is acknowledged before a majority has it */
#define BUG_PARENT 2     /* an entry takes effect whatever it was made on */
#define BUG_READ 3       /* a linearizable read is not confirmed */
#define BUG_SYNC 4       /* a checkpoint does not flush its journal */
#define BUG_RESEND 5     /* what is sent again gets a new id */
#define BUG_ROW 6        /* a query does not wait for the uncommitted pages that its transaction has read */
#define BUG_GUARD 7      /* programs are not kept away from a database that is being restored */
#define BUG_UPGRADE 8    /* transactions=auto does not compare the pages that a transaction has read */
#define BUG_FENCE 9      /* a program commits without checking that it still holds its named lock */
#define BUG_PASS 10      /* the view passes a call that it cannot inspect on to the kernel */
#define BUG_BARRIER 11   /* a commit does not wait for the files of --files */
#define BUG_CLOSES 12    /* it waits only for files that have been closed */
#define BUG_DRAIN 13     /* the files are published without a second look at the queue of events */
#define BUG_EXPIRY 14    /* a read lease counts from the answer, and not from the request */
#define BUG_SUCCESSOR 15 /* a new leader does not wait for the read leases of the one before */
#define BUG_UNSHOWN 16   /* a read lease begins before its index is shown */
#define BUG_OVERTAKEN 17 /* a commit that is found in the history does not wait for the holders of read leases */
#define BUG_OMIT 18      /* a cut that deletes stored content leaves out a file over --files-max */
#define BUG_GROWN 19     /* any large file that has grown counts as a log, of which only the end is read */
#define BUG_MAPPED 20    /* a flush waits only for the changes that the kernel has reported */
#define BUG_UNCOVERED 21 /* a default read goes on without a read lease */
#define BUG_ANSWER 22    /* a write that has changed nothing does not wait for what it has read */
#define BUG_EARLY 23     /* a query goes on although its rows differ from those of the committed version */

#ifndef DUST_BUG
#define DUST_BUG 0
#endif
#define BUG(name) (DUST_BUG == BUG_##name)

#endif
