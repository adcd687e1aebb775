/* view_steps - the input of fuzz_view.c: a byte of flags, and then steps. Each is a byte for its kind, and its numbers, which are
 * little-endian. */
#ifndef DUST_FUZZ_VIEW_STEPS_H
#define DUST_FUZZ_VIEW_STEPS_H

enum { VIEW_FUZZ_WAL = 1, VIEW_FUZZ_REPEATS = 2 };

enum view_step {
    STEP_WRITE,    /* file (1 byte), offset (8), length (2), count (1), and so many bytes; zeros follow them */
    STEP_TRUNCATE, /* file (1), size (8) */
    STEP_FLUSH,
    STEP_LOCK,
    STEP_UNLOCK,
    STEP_INDEX,        /* offset (2), and 4 bytes that are stored there in the WAL index */
    STEP_OTHER_COMMIT, /* of another member */
    STEP_MAJORITY,     /* it is lost, or is back */
    VIEW_STEPS
};

#define VIEW_FUZZ_PAGE 512U

#endif
