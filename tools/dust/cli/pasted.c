#include "tools/dust/cli/pasted.h"

#include <ctype.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/common/utf8.h"
#include "vfs/util/text_match.h"
#include "vfs/util/typed.h"

#define LOCAL_ARCHIVE "file://"

static bool names_existing_file(const char *text)
{
    return access(has_prefix_any_case(text, LOCAL_ARCHIVE) ? text + strlen(LOCAL_ARCHIVE) : text, F_OK) == 0;
}

/* A shell takes a quoted command for one word. That can be meant for a path or a variable, but not for "curl -f URL". */
static bool may_be_one_word(const char *command, size_t n)
{
    size_t first_word = strcspn(command, " ");

    if (n == 0 || memmem(command, n, "://", 3) != NULL || memmem(command, n, " -", 2) != NULL) {
        return false;
    }
    return strcspn(command, "/$") < first_word;
}

/* Finds the part of a value that the user meant, without what pasting or an environment file has added around it. */
const char *pasted_trim(const char *text, enum flag_syntax syntax, size_t *n)
{
    size_t inner_len = strlen(text);
    const char *inner = typed_trim(text, &inner_len);

    *n = strlen(text);
    if (inner_len == *n || (syntax == SYNTAX_PLAIN && names_existing_file(text))) {
        return text;
    }
    if (syntax == SYNTAX_PLAIN || (syntax == SYNTAX_SHELL && !may_be_one_word(inner, inner_len))) {
        *n = inner_len;
        return inner;
    }

    /* Quotes and spaces may belong to SQL or to a command, so remove only a byte order mark and the line ending. */
    text = utf8_after_mark(text);
    *n = strlen(text);
    while (*n > 0 && (text[*n - 1] == '\r' || text[*n - 1] == '\n')) {
        *n -= 1;
    }
    return text;
}

/* Decides whether a value that should be one URL is really two. */
bool pasted_has_two_urls(const char *text)
{
    bool has_inner_url = false;

    if (has_prefix_any_case(text, LOCAL_ARCHIVE) || has_prefix_any_case(text, "s3://")) {
        return strcasestr(text + 1, LOCAL_ARCHIVE) != NULL || strcasestr(text + 1, "s3://") != NULL;
    }
    if (!has_prefix_any_case(text, "http://") && !has_prefix_any_case(text, "https://")) {
        return false;
    }
    for (const char *at = text + 1; *at != '\0'; at++) {
        if (!has_prefix_any_case(at, "http://") && !has_prefix_any_case(at, "https://")) {
            continue;
        }

        /* After a space it is a second URL. After a comma it is too, unless it goes on with a list in a parameter. */
        if (isspace((unsigned char)at[-1]) || (!has_inner_url && strchr(",;|", at[-1]) != NULL)) {
            return true;
        }
        has_inner_url = true;
    }
    return false;
}
