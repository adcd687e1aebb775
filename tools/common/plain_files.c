#include "tools/common/plain_files.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/common/first_database.h"
#include "vfs/util/data_dir.h"
#include "vfs/util/ownership.h"
#include "vfs/util/placeholder.h"

bool plain_files_is_plain(const char *path)
{
    return access(path, F_OK) == 0 && (!is_data_directory(DATA_DIR(path)) || placeholder_exists(path));
}

const char *plain_files_remedy(const char *path)
{
    if (placeholder_exists(path)) {
        return "Before that, move the file away, or replace the database's content with it on all members:";
    }
    return "To import the file once the program has stopped:";
}

/* Calls `visit` for each listed file that is still a plain database. */
void plain_files_visit(const char *first, void (*visit)(void *ctx, struct plain_file file), void *ctx)
{
    int fd = open(DATA_FILE(first, DATA_PLAIN_FILES), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    size_t path_bytes = 0, command_bytes = 0;
    char *path = NULL, *command = NULL;
    FILE *in;

    if (fd < 0) {
        return;
    }
    in = fdopen(fd, "r");
    if (in == NULL) {
        close(fd);
        return;
    }

    /* If the end of the file was reached, the entry lacks its last NUL, and so is cut short. */
    while (
        getdelim(&path, &path_bytes, '\0', in) > 0 && getdelim(&command, &command_bytes, '\0', in) > 0 && !feof(in)) {
        if (plain_files_is_plain(path)) {
            visit(ctx, (struct plain_file){path, command});
        }
    }
    free(path);
    free(command);
    fclose(in);
}

struct comparison {
    const struct plain_file *list;
    unsigned n, n_read, n_equal;
};

static void compare(void *ctx, struct plain_file file)
{
    struct comparison *c = ctx;

    if (c->n_read < c->n && strcmp(c->list[c->n_read].path, file.path) == 0) {
        c->n_equal++;
    }
    c->n_read++;
}

/* Stores the list of plain databases for the doctor, or removes it if there are none. */
void plain_files_write(const char *first, const struct plain_file *list, unsigned n)
{
    const char *name = DATA_FILE(first, DATA_PLAIN_FILES);
    struct comparison c = {.list = list, .n = n};
    int fd;

    if (n == 0) {
        unlink(name);
        return;
    }
    plain_files_visit(first, compare, &c);
    if (c.n_read == n && c.n_equal == n) {
        return;
    }

    /* Write a new file, so that two writers never mix their lists. */
    unlink(name);
    fd = ownership_open(name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC);
    if (fd < 0) {
        return;
    }
    for (unsigned i = 0; i < n && list[i].command != NULL; i++) {
        dprintf(fd, "%s%c%s%c", list[i].path, '\0', list[i].command, '\0');
    }
    close(fd);
}
