#include "tools/dust/run/files/set_aside.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/sendfile.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/former_content.h"
#include "tools/dust/run/database_file/names.h"

#define LOGGED_MAX 5U
#define COPY_BYTES (8 << 20)
#define OPEN_FLAGS (O_NOFOLLOW | O_NONBLOCK | O_NOCTTY | O_CLOEXEC)

const char *set_aside_top(const struct sync *s, const struct sync_directory *d)
{
    return names_share_device(d->path, s->settings->first) ? s->settings->base : d->path;
}

const char *set_aside_path(const struct sync *s, const struct sync_directory *d, char out[FULL_PATH_SIZE])
{
    snprintf(out, FULL_PATH_SIZE, "%s/" SET_ASIDE_NAME, set_aside_top(s, d));
    return out;
}

/* Returns 0 or an errno value, as does the next one. */
static int copy_bytes(struct sync *s, int from, int to)
{
    ssize_t n;

    while ((n = sendfile(to, from, NULL, COPY_BYTES)) > 0) {
        if (!sync_keep_alive(s)) {
            return EINTR;
        }
    }
    return n == 0 && fsync(to) == 0 ? 0 : errno;
}

/* Copies a regular file into the directory, with its times. */
static int copy_regular(struct sync *s, const struct location *at, int directory)
{
    int from = openat(at->parent, at->name, O_RDONLY | OPEN_FLAGS), to, error;

    if (from < 0) {
        return errno;
    }
    to = openat(directory, patterns_file_name(at->key), O_WRONLY | O_CREAT | O_EXCL | OPEN_FLAGS, S_IRUSR | S_IWUSR);
    error = to >= 0 ? copy_bytes(s, from, to) : errno;
    if (to >= 0) {
        futimens(to, (struct timespec[]){at->st.st_atim, at->st.st_mtim});
        close(to);
    }
    close(from);
    return error;
}

int set_aside_copy(struct sync *s, const struct location *at, int directory, bool moves)
{
    char target[PATH_MAX] = "";
    int error = EXDEV;

    if (S_ISREG(at->st.st_mode)) {
        error = copy_regular(s, at, directory);
    } else if (readlinkat(at->parent, at->name, target, sizeof target - 1) > 0) {
        error = symlinkat(target, directory, patterns_file_name(at->key)) == 0 ? 0 : errno;
    }

    /* The copy's name has to be on the disk before the original is deleted. */
    if (error == 0 && (fsync(directory) != 0 || (moves && unlinkat(at->parent, at->name, 0) != 0))) {
        error = errno;
    }
    if (error != 0 && error != EEXIST) {
        unlinkat(directory, patterns_file_name(at->key), 0);
    }
    return error;
}

/* Moves a file into the directory for this time, and writes its new path into `to`. Returns false with errno, which is
 * EEXIST if this time has such a file already. */
static bool move_aside(struct sync *s, const struct location *at, time_t time_s, char to[FULL_PATH_SIZE])
{
    const struct sync_directory *d = paths_directory_of(s, at->key);
    size_t start = strlen(set_aside_path(s, d, to));
    size_t n = start + strftime(to + start, NAME_MAX, "/%Y-%m-%dT%H-%M-%SZ/", gmtime_r(&time_s, &(struct tm){0}));
    const char *name = patterns_file_name(at->key);
    int parent, error = EEXIST;

    snprintf(to + n, FULL_PATH_SIZE - n, "%s%s", patterns_file_name(d->path), at->key + ROOT_KEY_LENGTH);
    parent = create_private_parents(to, start);
    if (parent < 0) {
        return false;
    }

    /* A rename would replace a file that was set aside earlier, so look first. */
    if (fstatat(parent, name, &(struct stat){0}, AT_SYMLINK_NOFOLLOW) != 0) {
        error = renameat(at->parent, at->name, parent, name) == 0 ? 0 : errno;
    }
    if (error == EXDEV) {
        error = set_aside_copy(s, at, parent, true);
    }
    close(parent);
    errno = error;
    return error == 0;
}

/* A file that cannot be moved is tried again and again, and must not leave empty directories each time. */
static void remove_empty_parents(char *path)
{
    while (strstr(path, "/" SET_ASIDE_NAME "/") != NULL) {
        *strrchr(path, '/') = '\0';
        rmdir(path);
    }
}

/* Moves a file into the directory of files that were set aside in this pass, and logs that for the first few. */
void set_aside(struct sync *s, struct set_aside *pass, struct location *at)
{
    char from[FULL_PATH_SIZE], to[FULL_PATH_SIZE];

    if (pass->time_s == 0) {
        pass->time_s = time(NULL);
    }

    /* If the name is taken, use the directory of the next second. */
    while (!move_aside(s, at, pass->time_s, to)) {
        if (errno != EEXIST) {
            paths_fail(s, "set aside", at->key);
            remove_empty_parents(to);
            return;
        }
        pass->time_s++;
    }
    at->st.st_mode = 0;
    if (++pass->n > LOGGED_MAX) {
        return;
    }
    if (strcmp(at->name, PARTIAL_NAME) == 0) {
        log_warning("%s was replaced while the program was stopped, as were all files in its directory of --files. The "
                    "stored one was set aside as %s",
            paths_full(s, at->key, from), to);
    } else {
        log_warning("%s is not as the cluster has it, so it was set aside as %s%s", paths_full(s, at->key, from), to,
            pass->n == LOGGED_MAX ? ". More files may follow" : "");
    }
}
