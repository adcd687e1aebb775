/* libraries - finds dust's other libraries, and loads its modules.
 *
 * They are in the folder of libdust.so in every layout: the build folder, any prefix, and the packages. So the dynamic
 * linker's search for libdust.so serves for all, and no installation path is compiled in. */
#ifndef DUST_TOOLS_COMMON_LIBRARIES_H
#define DUST_TOOLS_COMMON_LIBRARIES_H

#include <limits.h>
#include <stdbool.h>

const char *path_of_libdust(void);

/* Looks for the library `name` beside the command and beside libdust.so. */
bool library_find(const char *name, char folder[PATH_MAX], char path[PATH_MAX]);

struct module_file {
    const char *name;
    const char *symbol;    /* a struct whose first member is the module's version, as a `const char *` */
    const char *not_built; /* the error if there is no such file */
    const char *needs;     /* these two stand before and after the reason why the file cannot be loaded */
    const char *remedy;
};

/* Returns the module's struct, or prints an error and returns NULL. */
const void *module_load(const struct module_file *file);

#endif
