#include "vfs/disk/hostlock.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "vfs/paths/data_dir.h"
#include "vfs/util/fd.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/run_variables.h"

int hostlock_open(struct hostlock *l, const char *dir, struct err *e)
{
    char path[PATH_SIZE];

    l->fd = -1;
    if (snprintf(path, sizeof path, "%s/" DATA_HOST, dir) >= (int)sizeof path) {
        return err_set(e, DUST_MISUSE, "the path is too long");
    }
    l->fd = ownership_open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW);
    return l->fd >= 0 ? DUST_OK : err_sys(e, errno, "cannot open %s", path);
}

long hostlock_holder(const struct hostlock *l)
{
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET};

    if (fcntl(l->fd, F_GETLK, &lock) != 0 || lock.l_type == F_UNLCK) {
        return 0;
    }
    return lock.l_pid > 0 ? (long)lock.l_pid : -1;
}

const char *process_name(long pid, char *buf, unsigned size)
{
    char name[64] = "", proc[64];
    FILE *f;

    if (pid < 0) {
        snprintf(buf, size, "a process in another container");
        return buf;
    }
    snprintf(proc, sizeof proc, "/proc/%ld/comm", pid);
    f = fopen(proc, "re");
    if (f != NULL) {
        if (fgets(name, sizeof name, f) != NULL) {
            name[strcspn(name, "\n")] = '\0';
        }
        fclose(f);
    }
    snprintf(buf, size, "process %ld (%s)", pid, name[0] != '\0' ? name : "name unknown");
    text_mend(buf); /* the kernel cuts names */
    return buf;
}

static int take(struct hostlock *l, struct flock *lock, const char *dir, struct err *e)
{
    char name[128];
    long pid;

    if (fcntl(l->fd, F_SETLK, lock) == 0) {
        return DUST_OK;
    }
    if (errno != EACCES && errno != EAGAIN) {
        return err_sys(e, errno, "cannot lock %s/host", dir);
    }
    pid = hostlock_holder(l);
    if (pid == 0) {
        return err_set(e, DUST_BUSY, "another process has just opened or closed this member (%s); try again", dir);
    }
    return err_set(e, DUST_BUSY,
        "%s has this member open, and only one process can host it at a time: close the database in that process first",
        process_name(pid, name, sizeof name));
}

int hostlock_take(struct hostlock *l, const char *dir, struct err *e)
{
    if (getenv(NEVER_HOSTS_VARIABLE) != NULL) {
        return err_set(e, DUST_BUSY, "this process only watches the member");
    }
    return take(l, &(struct flock){.l_type = F_WRLCK, .l_whence = SEEK_SET}, dir, e);
}

void hostlock_drop(struct hostlock *l)
{
    struct flock lock = {.l_type = F_UNLCK, .l_whence = SEEK_SET};

    if (l->fd >= 0) {
        (void)fcntl(l->fd, F_SETLK, &lock);
    }
}

void hostlock_close(struct hostlock *l)
{
    fd_release(&l->fd);
}

int hostlock_take_to_read(struct hostlock *l, const char *dir, struct err *e)
{
    struct flock lock = {.l_type = F_RDLCK, .l_whence = SEEK_SET};
    const char *path = DATA_IN(dir, DATA_HOST);
    int rv = hostlock_open(l, dir, NULL);

    if (rv == DUST_OK) {
        return hostlock_take(l, dir, e);
    }
    l->fd = fd_high(open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW));
    if (l->fd < 0) { /* without the file, no process hosts the member */
        return errno == ENOENT ? DUST_OK : err_sys(e, errno, "cannot read %s", path);
    }
    return take(l, &lock, dir, e);
}
