#include "tools/dust/setup/dialog.h"

#include <sqlite3.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/shell_word.h"
#include "tools/dust/common/text.h"
#include "vfs/util/typed.h"

/* Formats a text with SQLite's printf, and keeps it until the command ends, so that callers need not free it. */
const char *formatted(const char *format, ...)
{
    struct kept_text {
        struct kept_text *next;
        char text[];
    };
    static struct kept_text *all;
    struct kept_text *kept;
    va_list args;
    char *text;

    va_start(args, format);
    text = sqlite3_vmprintf(format, args);
    va_end(args);
    kept = text != NULL ? malloc(sizeof *kept + strlen(text) + 1) : NULL;
    if (kept == NULL) {
        exit(complain(EXIT_FAILED, "out of memory"));
    }
    memcpy(kept->text, text, strlen(text) + 1);
    sqlite3_free(text);

    /* The list keeps every text reachable, so that none counts as a leak. */
    kept->next = all;
    all = kept;
    return kept->text;
}

const char *quoted(const char *word)
{
    return formatted("%z", shell_word(word));
}

void print_indented(const char *text)
{
    while (*text != '\0') {
        size_t n = strcspn(text, "\n");

        print_line("    %.*s", (int)n, text);
        text += n + (text[n] == '\n');
    }
}

enum answer { ANSWER_NONE, ANSWER_YES, ANSWER_NO };

/* Reads lines until one answers the question. On a terminal, anything but yes means no. A pipe may still have the end
 * of the mail that an invitation came in, so other lines are skipped there. */
static enum answer read_answer(FILE *in)
{
    char line[64];

    while (fgets(line, sizeof line, in) != NULL) {
        if (typed_is(line, "y") || typed_is(line, "yes")) {
            return ANSWER_YES;
        }
        if (isatty(fileno(in)) || typed_is(line, "n") || typed_is(line, "no")) {
            return ANSWER_NO;
        }
    }
    return ANSWER_NONE;
}

/* Asks the operator a question, on stdin or else on the terminal. */
static enum answer ask(const struct request *r, const char *question)
{
    enum answer answer;
    FILE *terminal;

    if (r->yes) {
        return ANSWER_YES;
    }
    printf("%s [y/N] ", question);
    fflush(stdout);
    answer = read_answer(stdin);

    /* A job in the background would be stopped if it read from its terminal. */
    terminal = answer == ANSWER_NONE && !isatty(STDIN_FILENO) ? fopen("/dev/tty", "re") : NULL;
    if (terminal != NULL && tcgetpgrp(fileno(terminal)) == getpgrp()) {
        answer = read_answer(terminal);
    }
    if (terminal != NULL) {
        fclose(terminal);
    }
    if (answer == ANSWER_NONE) {
        putchar('\n');
    }
    return answer;
}

bool is_confirmed(const struct request *r, const char *question)
{
    return ask(r, question) == ANSWER_YES;
}

int confirm(const struct request *r, const char *question)
{
    enum answer answer = ask(r, question);

    if (answer == ANSWER_NONE) {
        return complain(EXIT_FAILED, "stopped, because nobody has answered. Add --yes to go on without the question");
    }
    return answer == ANSWER_YES ? EXIT_OK : complain(EXIT_FAILED, "stopped, because the answer was not yes");
}
