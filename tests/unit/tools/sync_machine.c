#include "tests/unit/tools/sync_machine.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/common/member_file.h"
#include "tools/dust/run/database_file/operations.h"
#include "tools/dust/run/files/follow.h"
#include "tools/dust/run/files/manifest.h"
#include "tools/dust/run/files/store.h"

#define SCRIPT_SIZE 4096
#define DEFAULT_MAX_BYTES (64 << 20)

struct machine *machines;
static char top[PATH_MAX / 8];

/* No machine here has a member or a database. */
const struct run_api *member_api;

int files_rmdir(const struct file_rules *rules, const char *dir)
{
    (void)rules;
    (void)dir;
    return FILES_PASS;
}

static bool run(const char *format, ...)
{
    char command[SCRIPT_SIZE];
    va_list values;

    va_start(values, format);
    vsnprintf(command, sizeof command, format, values);
    va_end(values);
    return system(command) == 0; /* NOLINT(cert-env33-c): the scripts are the tests' own */
}

static void obey_modes(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3];

    assert_int_equal(syscall(SYS_capget, &header, sets), 0);
    sets[0].effective &= ~(1U << CAP_DAC_OVERRIDE | 1U << CAP_DAC_READ_SEARCH);
    assert_int_equal(syscall(SYS_capset, &header, sets), 0);
}

int machines_set_up(void **state)
{
    const char *base = getenv("TMPDIR");

    (void)state;
    snprintf(top, sizeof top, "%s/dust-sync-XXXXXX", base != NULL ? base : "/tmp");
    assert_true(mkdtemp(top) != NULL && chdir(top) == 0 && getcwd(top, sizeof top) != NULL && sodium_init() >= 0);
    assert_true(run("for m in 0 1 2; do mkdir -p $m/data $m/app.db-dust; done"));
    obey_modes();
    machines = calloc(N_MACHINES, sizeof *machines);
    return machines == NULL;
}

static void stop(struct machine *m)
{
    if (m->is_holder) {
        watcher_close(&m->cut.capture.watcher);
        large_files_forget(&m->cut.capture.large, NULL);
    }
    if (m->sync.settings != NULL) {
        manifest_save(&m->sync);
        manifest_close(&m->sync);
        sql_close(&m->sync.store);
    }
    memset(m, 0, sizeof *m);
}

int machines_tear_down(void **state)
{
    (void)state;
    for (int i = 0; i < N_MACHINES; i++) {
        stop(&machines[i]);
    }
    free(machines);
    return chdir("/") != 0 || !run("chmod -R u+rwx '%s'; rm -r '%s'", top, top);
}

static void assert_ok(const struct sync *s)
{
    if (!sync_ok(s)) {
        fail_msg("%s", s->error.text);
    }
}

static void open_store(struct sync *s)
{
    sql_open(&s->store, "store", SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, "unix", &s->error);
    sql_script(&s->store, "PRAGMA synchronous = OFF; PRAGMA journal_mode = MEMORY; PRAGMA cache_size = -200000;"
                          "CREATE TEMP TABLE dust_members(id, address, role, state);"
                          "INSERT INTO dust_members VALUES(1, 'a', 'voter', 'up'), (2, 'b', 'voter', 'up'),"
                          " (3, 'c', 'voter', 'up');"
                          "CREATE TEMP TABLE dust_programs AS SELECT id AS member FROM dust_members;"
                          "CREATE TEMP TABLE dust_locks(name, member);");
    sync_store_create_tables(s);
    sync_store_read_state(s);
    s->packs.next_try_ms = UINT64_MAX; /* a pack needs a member */
}

void machine_start(struct machine *m, const char *directory, const char *exclusion)
{
    int index = (int)(m - machines);
    struct sync *s = &m->sync;
    char path[PATH_MAX];

    stop(m);
    m->settings = (struct sync_settings){.lock = "app", .max_bytes = DEFAULT_MAX_BYTES};
    snprintf(m->settings.base, sizeof m->settings.base, "%s/%d", top, index);
    snprintf(m->settings.first, sizeof m->settings.first, "%s/%d/app.db", top, index);
    snprintf(path, sizeof path, "%d/%s", index, directory);
    sync_settings_add_directory(&m->settings, path, &s->error);
    if (exclusion != NULL) {
        sync_settings_add_exclusion(&m->settings, exclusion, &s->error);
    }
    s->settings = &m->settings;
    s->member = index + 1;
    open_store(s);
    manifest_open(s);
    sync_store_read_state(s);
    agreement_register(s, &m->agreement);
    assert_ok(s);
}

bool machine_test(const struct machine *m, const char *script)
{
    return run("set -e; cd %d/data; %s", (int)(m - machines), script);
}

void machine_shell(const struct machine *m, const char *script)
{
    assert_true(machine_test(m, script));
}

void machine_hold(struct machine *m)
{
    struct sync *s = &m->sync;
    struct sync_directory *d = &s->directories[0];
    struct watcher *w = &m->cut.capture.watcher;
    struct follow f = {.out.keeps_local = !d->is_seeded, .watch = watcher_add, .ctx = w};

    m->is_holder = watcher_open(s, w);
    m->cut.requests.listener = -1;
    s->local.token = sql_run(&s->store, "UPDATE state SET token = token + 1 RETURNING token", "");
    follow_all(s, d, &f);
    follow_scan(s, d, &f);
    manifest_add_directory(s, d);
    watcher_mark(s, w, d->key, CHANGE_BELOW);
    memcpy(s->stored.exclusions, m->settings.exclusions, sizeof s->stored.exclusions);
    cut_read(s, &m->cut, true, UINT64_MAX);
    sql_begin_write(&s->store);
    sync_store_read_state(s);
    agreement_enact(s);
    cut_publish(s, &m->cut, true);
    assert_ok(s);
}

static uint64_t bytes_read(void)
{
    char text[SCRIPT_SIZE] = "";
    int fd = open("/proc/thread-self/io", O_RDONLY | O_CLOEXEC);

    assert_true(fd >= 0 && read(fd, text, sizeof text - 1) > 0);
    close(fd);
    return strtoull(text + strlen("rchar:"), NULL, 10);
}

uint64_t machine_cut(struct machine *m)
{
    uint64_t before = bytes_read();

    if (cut_read(&m->sync, &m->cut, false, UINT64_MAX)) {
        cut_publish(&m->sync, &m->cut, false);
    }
    assert_ok(&m->sync);
    return bytes_read() - before;
}

void machine_follow(struct machine *m)
{
    struct sync *s = &m->sync;
    struct follow f = {.out.keeps_local = false};

    sync_store_read_state(s);
    manifest_add_directory(s, &s->directories[0]);
    follow_all(s, &s->directories[0], &f);
    follow_scan(s, &s->directories[0], &f);
    s->local.seq = s->stored.seq;
    assert_ok(s);
}

int64_t machine_stored_size(struct machine *m, const char *path)
{
    char key[KEY_SIZE];
    struct file_entry e;
    int64_t size;

    snprintf(key, sizeof key, "%s/%s", m->sync.directories[0].key, path);
    e = sync_store_get(&m->sync, key);
    size = e.mode != 0 ? e.size : -1;
    file_entry_clear(&e);
    return size;
}

bool machines_are_equal(const struct machine *holder, struct machine *standby)
{
    machine_follow(standby);
    return run("diff -rq --no-dereference %d/data %d/data >&2", (int)(holder - machines), (int)(standby - machines));
}
