"""A program unloads the plugin that has its SQLite, while the member is still running."""
import subprocess

from cluster import LIB, SLOW, address, child_env, plain

# The system's library stands for the plugin: the program is not linked with it. dust is loaded first, or the loader
# would bind it to that library and keep both.
SOURCE = """
#include <dlfcn.h>
#include <sqlite3.h>
#define CALL(name) ((__typeof__(name) *)dlsym(plugin, #name))

int main(int argc, char **argv)
{
    void *dust = dlopen(argv[1], RTLD_NOW), *plugin = dlopen("libsqlite3.so.0", RTLD_NOW);
    sqlite3 *db;

    CALL(sqlite3_auto_extension)(dlsym(dust, "sqlite3_dust_init"));
    return CALL(sqlite3_open)(argv[2], &db) || CALL(sqlite3_exec)(db, "CREATE TABLE t AS SELECT dust_id()", 0, 0, 0) ||
           dlclose(plugin);
}
"""


def test_the_last_checkpoint_comes_after_the_unloading(box):
    program, path = box.path("program"), box.path("app.db")
    subprocess.run(["cc", "-x", "c", "-", "-o", program, "-ldl"], input=SOURCE, text=True, check=True)
    env = child_env({"DUST_DB": path, "DUST_BIND": address()})
    done = subprocess.run([program, LIB, path], env=env, timeout=60 * SLOW)
    assert done.returncode == 0
    assert plain(path, "SELECT * FROM t") == [(1,)]
