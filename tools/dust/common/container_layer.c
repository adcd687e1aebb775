#include "tools/dust/common/container_layer.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

#include "vfs/util/text_match.h"

#define OVERLAYFS_TYPE 0x794c7630

/* Of an absolute path. */
static void cut_last_name(char *path)
{
    char *slash = strrchr(path, '/');

    slash[slash == path] = '\0';
}

/* Decides whether a database would be lost with its container, because it lies on the root overlay and not in a
 * volume. */
bool container_layer_has(const char *database, char directory[REAL_PATH_SIZE])
{
    char existing[REAL_PATH_SIZE];
    const char *path = real_path(database, existing);
    struct stat root, own;
    struct statfs fs;

    if (path[0] != '/' || has_prefix(path, "/tmp/") || has_prefix(path, "/var/tmp/") || statfs("/", &fs) != 0 ||
        fs.f_type != OVERLAYFS_TYPE || stat("/", &root) != 0) {
        return false;
    }

    /* The directory may not exist yet, so the nearest one above it that does is examined. */
    snprintf(directory, REAL_PATH_SIZE, "%s", path);
    cut_last_name(directory);
    snprintf(existing, sizeof existing, "%s", directory);
    while (existing[1] != '\0' && access(existing, F_OK) != 0) {
        cut_last_name(existing);
    }
    /* A directory has the overlay's device. A file may have that of its layer. */
    return stat(existing, &own) == 0 && own.st_dev == root.st_dev;
}

void container_layer_warn(const char *database, void (*log)(const char *line))
{
    char directory[REAL_PATH_SIZE], line[1024];

    if ((getpid() == 1 || getppid() == 1) && container_layer_has(database, directory) &&
        snprintf(line, sizeof line, "warning: " LAYER_PROBLEM ". " LAYER_REMEDY, directory, directory) > 0) {
        log(line);
    }
}
