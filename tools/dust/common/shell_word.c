#include "tools/dust/common/shell_word.h"

#include <sqlite3.h>
#include <string.h>

#define SAFE_IN_SHELL "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-+,:@="

char *shell_word(const char *word)
{
    sqlite3_str *s = sqlite3_str_new(NULL);
    const char *quote = word[0] == '\0' || word[strspn(word, SAFE_IN_SHELL)] != '\0' ? "'" : "";

    sqlite3_str_appendall(s, quote);
    for (; *word != '\0'; word++) {
        sqlite3_str_appendf(s, *word == '\'' ? "'\\''" : "%.1s", word);
    }
    sqlite3_str_appendall(s, quote);
    return sqlite3_str_finish(s);
}
