/* unnamed_file - a temporary file that nothing is left of after a crash. */
#ifndef DUST_TOOLS_COMMON_UNNAMED_FILE_H
#define DUST_TOOLS_COMMON_UNNAMED_FILE_H

/* Returns its descriptor, or -1 with errno set. */
int open_unnamed(const char *dir);

#endif
