/* other_format - recognizes the files that users give by mistake for a database or a dump. Any thread. */
#ifndef DUST_TOOLS_COMMON_OTHER_FORMAT_H
#define DUST_TOOLS_COMMON_OTHER_FORMAT_H

/* What the file is, with the remedy, as in "a zip file; unpack it first". NULL if its first bytes do not tell. */
const char *other_format(int fd);

#endif
