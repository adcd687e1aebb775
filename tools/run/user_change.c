/* Keeps dust in a program that an entrypoint starts as another user. `su -`, `sudo` and their like empty the environment, and the
 * program would then write plain files in silence. So an exec by a process whose user has changed gets back the variables of
 * `dust run` that it lacks. Any other exec is left alone. Part of libdust-run. */
#include <dlfcn.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define EXPORT __attribute__((visibility("default")))

typedef int (*exec_fn)(const char *file, char *const argv[], char *const envp[]);

static exec_fn next_execve, next_execvpe;
static uid_t first_user;
static char **kept; /* the variables at the start */
static size_t n_kept;

static bool begins_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

static size_t count(char *const envp[])
{
    size_t n = 0;

    while (envp != NULL && envp[n] != NULL) {
        n++;
    }
    return n;
}

/* The library's folder is in LD_LIBRARY_PATH if LD_PRELOAD has only its name. */
static bool is_ours(const char *entry)
{
    const char *preload = getenv("LD_PRELOAD");

    return begins_with(entry, "DUST_") || begins_with(entry, "LIBDUST_") || begins_with(entry, "LD_PRELOAD=") ||
           (begins_with(entry, "LD_LIBRARY_PATH=") && preload != NULL && begins_with(preload, "libdust"));
}

__attribute__((constructor)) static void remember(void)
{
    size_t n = count(environ);

    next_execve = (exec_fn)dlsym(RTLD_NEXT, "execve");
    next_execvpe = (exec_fn)dlsym(RTLD_NEXT, "execvpe");
    first_user = getuid();
    kept = (char **)calloc(n + 1, sizeof(char *));
    for (size_t i = 0; kept != NULL && i < n; i++) {
        char *copy = is_ours(environ[i]) ? strdup(environ[i]) : NULL;

        if (copy != NULL) {
            kept[n_kept++] = copy;
        }
    }
}

static bool has_variable(char *const envp[], size_t n, const char *entry)
{
    size_t name_len = strcspn(entry, "=") + 1;

    for (size_t i = 0; i < n; i++) {
        if (strncmp(envp[i], entry, name_len) == 0) {
            return true;
        }
    }
    return false;
}

/* It allocates only after a change of user, so an exec in a signal handler or after vfork stays safe. */
static int execute(exec_fn *next, const char *file, char *const argv[], char *const envp[])
{
    size_t n = count(envp), n_all = n;
    char **all;
    int result;

    if (*next == NULL) { /* another library's constructor runs first */
        remember();
    }
    if (getuid() == first_user || has_variable(envp, n, "LD_PRELOAD=")) {
        return (*next)(file, argv, envp);
    }
    all = (char **)calloc(n + n_kept + 1, sizeof(char *));
    if (all == NULL) {
        return -1;
    }
    for (size_t i = 0; i < n; i++) {
        all[i] = envp[i];
    }
    for (size_t i = 0; i < n_kept; i++) {
        if (kept[i] != NULL && !has_variable(envp, n, kept[i])) {
            all[n_all++] = kept[i];
        }
    }
    result = (*next)(file, argv, all);
    free((void *)all);
    return result;
}

EXPORT int user_change_execve(const char *path, char *const argv[], char *const envp[]) __asm__("execve");
EXPORT int user_change_execv(const char *path, char *const argv[]) __asm__("execv");
EXPORT int user_change_execvp(const char *file, char *const argv[]) __asm__("execvp");

int user_change_execve(const char *path, char *const argv[], char *const envp[])
{
    return execute(&next_execve, path, argv, envp);
}

int user_change_execv(const char *path, char *const argv[])
{
    return execute(&next_execve, path, argv, environ);
}

int user_change_execvp(const char *file, char *const argv[])
{
    return execute(&next_execvpe, file, argv, environ);
}
