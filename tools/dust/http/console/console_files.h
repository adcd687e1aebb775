/* console_files - the files of the web console. The build generates the table with console/embed.sh. */
#ifndef DUST_TOOLS_HTTP_CONSOLE_FILES_H
#define DUST_TOOLS_HTTP_CONSOLE_FILES_H

#include <stddef.h>

struct console_file {
    const char *name; /* NULL in the last row */
    const char *type;
    const unsigned char *data;
    size_t size;
};

extern const struct console_file console_files[];

#endif
