/* key_text - turns a key file, as an editor saves it in UTF-8, into the plain form that keys_parse reads. */
#ifndef DUST_RAFT_KEY_TEXT_H
#define DUST_RAFT_KEY_TEXT_H

#include <stddef.h>

/* Rewrites the n bytes at `text` in place, and returns their new number. Drops byte order marks, white
 * space and quotes around each line, ends lines with LF, and makes letters lower case. Line numbers stay the same. */
size_t key_text_clean(char *text, size_t n);

#endif
