/* sql_scan - finds the white space, comments, words and quotes of SQL text, which ends with a NUL. A comment or a quote
 * that is not closed ends with the text. The functions are inline because every statement passes through them. */
#ifndef DUST_VFS_UTIL_SQL_SCAN_H
#define DUST_VFS_UTIL_SQL_SCAN_H

#include <stdbool.h>
#include <stddef.h>
#include <string.h>
#include <strings.h>

struct token {
    const char *at;
    size_t n; /* 0: the end of the text */
};

/* Skips white space and comments. As for SQLite, a byte order mark before a token is white space. */
static inline const char *sql_skip_space(const char *p)
{
    for (;;) {
        if (*p == ' ' || *p == '\t' || *p == '\n' || *p == '\f' || *p == '\r') {
            p++;
        } else if (p[0] == '\xef' && p[1] == '\xbb' && p[2] == '\xbf') {
            p += 3;
        } else if (p[0] == '-' && p[1] == '-') {
            p = strchrnul(p, '\n');
        } else if (p[0] == '/' && p[1] == '*') {
            const char *end = strstr(p + 2, "*/");

            p = end != NULL ? end + 2 : p + strlen(p);
        } else {
            return p;
        }
    }
}

static inline bool sql_is_quote(char c)
{
    return c == '\'' || c == '"' || c == '`' || c == '[';
}

/* From an opening quote to just after the next closing one, even if that is doubled. */
static inline const char *sql_skip_quotes(const char *p)
{
    p = strchrnul(p + 1, *p == '[' ? ']' : *p);
    return p + (*p != '\0');
}

static inline bool sql_is_word_byte(char c)
{
    return (unsigned char)c >= 0x80 || c == '_' || c == '$' || (c >= '0' && c <= '9') ||
           ((c | 0x20) >= 'a' && (c | 0x20) <= 'z');
}

/* The word, the quoted string or name, or the one other byte that begins here. */
static inline struct token token_at(const char *p)
{
    const char *end = p;

    if (sql_is_quote(*p)) {
        do {
            end = sql_skip_quotes(end);
        } while (*end == *p && *p != '[');
    } else {
        while (sql_is_word_byte(*end)) {
            end++;
        }
    }
    return (struct token){p, end != p || *p == '\0' ? (size_t)(end - p) : 1};
}

/* Case does not matter. */
static inline bool token_is(struct token t, const char *word)
{
    return t.n == strlen(word) && strncasecmp(t.at, word, t.n) == 0;
}

/* Copies it without its quotes, and adds a NUL. `out` has room for t.n + 1 bytes. */
static inline void token_copy(struct token t, char *out)
{
    size_t quotes = t.n >= 2 && sql_is_quote(t.at[0]);

    for (size_t i = quotes; i < t.n - quotes; i++) {
        *out++ = t.at[i];
        i += quotes != 0 && t.at[0] != '[' && t.at[i] == t.at[0]; /* a quote is written twice */
    }
    *out = '\0';
}

/* Are these `size` bytes one of the words, which are separated by spaces? Case does not matter. */
static inline bool sql_word_is(const char *word, size_t size, const char *words)
{
    while (*words != '\0') {
        size_t n = (size_t)(strchrnul(words, ' ') - words);

        if (n == size && strncasecmp(word, words, n) == 0) {
            return true;
        }
        words += n + (words[n] == ' ');
    }
    return false;
}

#endif
