/* short_command - runs a command that has to end soon, such as a health check, and keeps the beginning of its output.
 *
 * The command gets a process group of its own, which is killed when the command ends, takes too long or is cancelled. Any thread. */
#ifndef DUST_TOOLS_DUST_SHORT_COMMAND_H
#define DUST_TOOLS_DUST_SHORT_COMMAND_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct short_command {
    const char *const *argv, *const *environment;
    const char *input; /* its stdin; NULL is empty */
    uint64_t timeout_ms;
    bool (*is_cancelled)(const void *ctx); /* may be NULL */
    const void *ctx;
    char *output; /* receives the beginning of its stdout and stderr */
    size_t output_size;
};

/* Returns whether it has exited with 0. `why` says how it ended, with its first line of output. */
bool short_command_run(const struct short_command *c, char *why, size_t why_size);

/* A flag such as --health takes a URL or a command. */
bool short_command_is_url(const char *text);

#define SHORT_COMMAND_WORDS 64

/* Fills in the arguments that run such a flag's command, through the shell if there is one. They are never freed. An error names the
 * flag and the example of a URL, and does not repeat the text. Returns an exit code. */
int short_command_parse(
    const char *flag, const char *example, const char *text, const char *argv[SHORT_COMMAND_WORDS + 1]);

#endif
