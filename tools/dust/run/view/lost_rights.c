#include "tools/dust/run/view/lost_rights.h"

#include <linux/capability.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/identity.h"

#define LINKERS_FILES "/etc/ld" /* a dynamic linker reads one of these when its program starts */

/* Has the program no_new_privs only because filter_install had to set that? */
static bool filter_takes_rights(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3] = {{0}};

    syscall(SYS_capget, &header, sets);
    return (sets[0].effective & CAP_TO_MASK(CAP_SYS_ADMIN)) == 0 && prctl(PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0) == 0;
}

static bool would_gain_rights(const struct caller *c, const char *file)
{
    static _Atomic uint64_t last_ordinary; /* most processes run the same file as the one before */
    bool has_capabilities;
    struct identity who;
    uint64_t version;
    struct stat st;

    if (stat(file, &st) != 0) {
        return false;
    }
    version = st.st_ino ^ (uint64_t)(st.st_ctim.tv_sec + st.st_ctim.tv_nsec) << 32;
    if (version == last_ordinary) {
        return false;
    }
    has_capabilities = getxattr(file, "security.capability", NULL, 0) > 0;
    if (!has_capabilities && (st.st_mode & (S_ISUID | S_ISGID)) == 0) {
        last_ordinary = version;
        return false;
    }
    if (!identity_read(c->thread, &who) || who.user == 0) {
        return false;
    }
    return has_capabilities || ((st.st_mode & S_ISUID) != 0 && st.st_uid != who.user) ||
           ((st.st_mode & S_ISGID) != 0 && st.st_gid != who.group);
}

void lost_rights_check(const struct caller *c, const char *path)
{
    static atomic_bool is_settled, has_begun;
    char link[sizeof "/proc/-2147483648/exe"], program[PATH_MAX];
    ssize_t length;

    if (is_settled || strncmp(path, LINKERS_FILES, strlen(LINKERS_FILES)) != 0) {
        return;
    }
    if (!has_begun && !filter_takes_rights()) {
        is_settled = true;
        return;
    }
    has_begun = true;
    snprintf(link, sizeof link, "/proc/%d/exe", c->thread);
    length = would_gain_rights(c, link) ? readlink(link, program, sizeof program) : 0;
    if (length > 0 && !atomic_exchange(&is_settled, true)) {
        log_warning(
            "%.*s runs without its set-user-ID or set-group-ID rights and file capabilities, because dust lacks "
            "CAP_SYS_ADMIN. If the application uses the system's libsqlite3, add --trap none. Otherwise start dust "
            "as root, in a container with --cap-add SYS_ADMIN, and let the application change its user",
            (int)length, program);
    }
}
