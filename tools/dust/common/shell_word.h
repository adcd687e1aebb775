/* shell_word - quotes a word for a command that dust advises. Any thread. */
#ifndef DUST_TOOLS_COMMON_SHELL_WORD_H
#define DUST_TOOLS_COMMON_SHELL_WORD_H

/* The caller frees it with sqlite3_free. NULL: out of memory. */
char *shell_word(const char *word);

#endif
