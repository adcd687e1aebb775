#include "tools/dust/http/core/users.h"

#include <gnutls/gnutls.h>

#include <gnutls/crypto.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "tools/dust/http/core/textfile.h"
#include "tools/dust/http/util/json_input.h"
#include "vfs/util/text_check.h"

#define DIGEST_SIZE 32
#define NORMALIZED_MAX 1024
#define PROBLEM_MAX 400
#define DEPTH_MAX 32
#define TOKEN_MIN 16U
#define PERMISSIONS                                                                                                    \
    "the permissions all, execute, query, status, ready, backup, load, snapshot, remove, leader-ops and ui"

/* Digests have one length, so they can be compared in constant time. */
struct user {
    unsigned char digest[DIGEST_SIZE]; /* of "name:password", or of a token */
    struct login login;
};

struct users {
    unsigned everyone;     /* the permissions of the user "*" */
    bool ignores_password; /* that user has one */
    size_t n;
    struct user *list;
    pthread_mutex_t mutex; /* for the fields above */
};

/* Returns a value's text, or NULL unless it is a string without a NUL, which would cut it short. */
static const char *text_of(const struct json_value *value)
{
    return json_is(value, JSON_STRING) && strlen(value->text) == value->size ? value->text : NULL;
}

/* Adds the bits of a named permission, or returns false for an unknown name. rqlite's permissions for joining are
 * accepted and grant nothing, because members use the cluster key. */
static bool add_permission(const char *name, unsigned *permissions)
{
    static const struct {
        const char *name;
        unsigned bits;
    } known[] = {{"all", MAY_ALL}, {"execute", MAY_EXECUTE}, {"query", MAY_QUERY}, {"status", MAY_STATUS},
        {"ready", MAY_READY}, {"backup", MAY_BACKUP}, {"load", MAY_LOAD}, {"snapshot", MAY_SNAPSHOT},
        {"remove", MAY_REMOVE}, {"leader-ops", MAY_LEADER_OPS}, {"ui", MAY_UI}, {"join", 0}, {"join-read-only", 0},
        {"join-read-replica", 0}};

    for (size_t i = 0; i < sizeof known / sizeof known[0]; i++) {
        if (strcmp(name, known[i].name) == 0) {
            *permissions |= known[i].bits;
            return true;
        }
    }
    return false;
}

/* Adds the permissions of an entry's "perms", which may be missing or null. */
static bool read_permissions(const struct json_value *list, unsigned *permissions, char problem[PROBLEM_MAX])
{
    if (list == NULL || json_is(list, JSON_NULL)) {
        return true;
    }
    if (!json_is(list, JSON_ARRAY)) {
        snprintf(problem, PROBLEM_MAX, "\"perms\" is not an array");
        return false;
    }
    for (const struct json_value *item = json_first(list); item != NULL; item = json_next(list, item)) {
        const char *name = text_of(item);

        if (name == NULL) {
            snprintf(problem, PROBLEM_MAX, "\"perms\" has something that is not one of " PERMISSIONS);
            return false;
        }
        if (!add_permission(name, permissions)) {
            snprintf(problem, PROBLEM_MAX, "\"%.100s\" is not one of " PERMISSIONS, name);
            return false;
        }
    }
    return true;
}

/* Hashes a login in Unicode's composed form, as RFC 7617 asks, because an editor may store a letter and its accent apart.
 * Bytes that have no such form are hashed as they are. Returns GnuTLS's code. */
static int hash_login(const char *login, size_t size, unsigned char digest[DIGEST_SIZE])
{
    gnutls_datum_t composed = {0};
    struct text_fault fault;
    int rv;

    if (size > NORMALIZED_MAX || !text_check(login, size, 1, &fault) ||
        gnutls_utf8_password_normalize((const unsigned char *)login, (unsigned)size, &composed, 0) != 0) {
        return gnutls_hash_fast(GNUTLS_DIG_SHA256, login, size, digest);
    }
    rv = gnutls_hash_fast(GNUTLS_DIG_SHA256, composed.data, composed.size, digest);
    gnutls_free(composed.data);
    return rv;
}

/* It has a key, so that no token has the digest of a name and a password. Returns GnuTLS's code. */
static int hash_token(const char *token, unsigned char digest[DIGEST_SIZE])
{
    return gnutls_hmac_fast(GNUTLS_MAC_SHA256, "token", strlen("token"), token, strlen(token), digest);
}

/* A token needs no name with it, so a short one would be easy to guess. It also has to pass through a header unchanged. */
static bool is_good_token(const char *token)
{
    size_t n = 0;

    while (token != NULL && token[n] > ' ' && token[n] <= '~') {
        n++;
    }
    return n >= TOKEN_MIN && token[n] == '\0';
}

static bool add_token(
    struct users *users, const char *name, const char *token, struct login login, char problem[PROBLEM_MAX])
{
    struct user *user = &users->list[users->n];

    if (!is_good_token(token)) {
        snprintf(problem, PROBLEM_MAX,
            "the \"token\" of the user \"%.100s\" needs at least %u printable ASCII characters, and no space. Make one "
            "with "
            "`openssl rand -hex 32`",
            name, TOKEN_MIN);
        return false;
    }
    if (hash_token(token, user->digest) != 0) {
        snprintf(problem, PROBLEM_MAX, "out of memory");
        return false;
    }
    for (const struct user *other = users->list; other < user; other++) {
        if (memcmp(other->digest, user->digest, DIGEST_SIZE) == 0) {
            snprintf(problem, PROBLEM_MAX, "the user \"%.100s\" has another user's \"token\". Give each its own", name);
            return false;
        }
    }
    user->login = login;
    users->n++;
    return true;
}

static bool add_password(
    struct users *users, const char *name, const char *password, struct login login, char problem[PROBLEM_MAX])
{
    struct user *user = &users->list[users->n];
    char *text;
    int rv;

    if (password == NULL) {
        snprintf(problem, PROBLEM_MAX,
            "the user \"%.100s\" needs a \"password\" or a \"token\", as a string without a NUL", name);
        return false;
    }
    snprintf(problem, PROBLEM_MAX, "out of memory");
    if (asprintf(&text, "%s:%s", name, password) < 0) {
        return false;
    }
    rv = hash_login(text, strlen(text), user->digest);
    free(text);
    user->login = login;
    users->n++;
    return rv == 0;
}

/* Checks one entry of the users file, and adds its password and its token to the list. */
static bool add_user(struct users *users, const struct json_value *entry, char problem[PROBLEM_MAX])
{
    const char *name = text_of(json_member(entry, "username"));
    const char *password = text_of(json_member(entry, "password"));
    const struct json_value *token = json_member(entry, "token");
    struct login login = {.permissions = LOGGED_IN};
    unsigned char digest[DIGEST_SIZE];

    /* In a Basic login, the first colon ends the name. */
    if (name == NULL || *name == '\0' || strchr(name, ':') != NULL) {
        snprintf(problem, PROBLEM_MAX, "an entry needs a \"username\", without a colon or a NUL");
        return false;
    }
    if (name[0] == ' ' || name[strlen(name) - 1] == ' ') {
        snprintf(problem, PROBLEM_MAX, "the username \"%.100s\" begins or ends with a space. Remove that", name);
        return false;
    }

    /* This user stands for every request, with or without a login, so it is not in the list. */
    if (strcmp(name, "*") == 0 && token != NULL) {
        snprintf(problem, PROBLEM_MAX,
            "the user \"*\" is everybody, so its \"token\" would protect nothing. Give it a name");
        return false;
    }
    if (strcmp(name, "*") == 0) {
        users->ignores_password = users->ignores_password || (password != NULL && password[0] != '\0');
        return read_permissions(json_member(entry, "perms"), &users->everyone, problem);
    }
    if (!read_permissions(json_member(entry, "perms"), &login.permissions, problem)) {
        return false;
    }
    if (hash_login(name, strlen(name), digest) != 0) {
        snprintf(problem, PROBLEM_MAX, "out of memory");
        return false;
    }
    memcpy(&login.user, digest, sizeof login.user);
    if (token != NULL && !add_token(users, name, text_of(token), login, problem)) {
        return false;
    }
    if (token != NULL && json_member(entry, "password") == NULL) {
        return true;
    }
    return add_password(users, name, password, login, problem);
}

/* Builds the users from the file's array. Returns NULL, with the cause in `problem`, if an entry is not valid. */
static struct users *users_from(const struct json_value *list, char problem[PROBLEM_MAX])
{
    size_t n = 2 * (size_t)list->size; /* a password and a token each */
    struct users *users = calloc(1, sizeof *users);

    snprintf(problem, PROBLEM_MAX, "out of memory");
    if (users == NULL || (users->list = calloc(n + 1, sizeof *users->list)) == NULL) {
        free(users);
        return NULL;
    }
    pthread_mutex_init(&users->mutex, NULL);
    for (const struct json_value *item = json_first(list); item != NULL; item = json_next(list, item)) {
        if (!add_user(users, item, problem)) {
            users_free(users);
            return NULL;
        }
    }
    return users;
}

/* Parses the text of a users file. Frees the text, which is NULL if the file could not be read. */
static struct users *users_parse(char *text, const char *path, char error[HTTP_ERROR_MAX])
{
    char problem[PROBLEM_MAX];
    struct json_limits limits = {.depth = DEPTH_MAX, .objects = UINT64_MAX, .lenient = true};
    char syntax[JSON_PROBLEM_MAX] = "but another value";
    struct json_value *list = NULL;
    struct users *users = NULL;
    struct text_fault fault;

    if (text == NULL) {
        return NULL;
    }
    if (!text_check(text, strlen(text), 1, &fault)) {
        snprintf(error, HTTP_ERROR_MAX, "--auth: %s", text_fault_describe(&fault, path, (char[TEXT_FAULT_SIZE]){0}));
        free(text);
        return NULL;
    }
    if (json_input_parse(text, strlen(text), limits, &list, syntax) == JSON_NO_MEMORY) {
        snprintf(problem, sizeof problem, "out of memory");
    } else if (json_is(list, JSON_ARRAY)) {
        users = users_from(list, problem);
    } else {
        snprintf(problem, sizeof problem, "it is not a JSON array (%s)", syntax);
    }
    if (users == NULL) {
        snprintf(error, HTTP_ERROR_MAX,
            "--auth: %.400s: %s. The file should look like "
            "[{\"username\": \"ann\", \"password\": \"secret\", \"perms\": [\"all\"]}]",
            path, problem);
    }
    free(list);
    free(text);
    return users;
}

/* Whoever may write the file can add a login. */
static bool is_protected(const char *path, char error[HTTP_ERROR_MAX])
{
    struct stat st;

    if (stat(path, &st) == 0 && S_ISREG(st.st_mode) && (st.st_mode & S_IWOTH) != 0) {
        snprintf(error, HTTP_ERROR_MAX,
            "--auth: every user on this machine can write to %.700s. Check its users, and run chmod 600 on it", path);
        return false;
    }
    return true;
}

struct users *users_load(const char *path, char error[HTTP_ERROR_MAX])
{
    return is_protected(path, error) ? users_parse(textfile_read("--auth", path, error), path, error) : NULL;
}

/* Reads the users file again, and swaps the new list in if it is valid. */
bool users_reload(struct users *users, const char *path, char error[HTTP_ERROR_MAX])
{
    char *text = is_protected(path, error) ? textfile_read_again("--auth", path, error) : NULL;
    struct users *fresh = users_parse(text, path, error);
    struct user *old = users->list;

    if (fresh == NULL) {
        return false;
    }
    pthread_mutex_lock(&users->mutex);
    users->everyone = fresh->everyone;
    users->ignores_password = fresh->ignores_password;
    users->n = fresh->n;
    users->list = fresh->list;
    pthread_mutex_unlock(&users->mutex);

    /* The old list is freed with the temporary struct, now that no request can be reading it. */
    fresh->list = old;
    users_free(fresh);
    return true;
}

bool users_ignores_password(const struct users *users)
{
    return users->ignores_password;
}

void users_free(struct users *users)
{
    if (users != NULL) {
        pthread_mutex_destroy(&users->mutex);
        free(users->list);
        free(users);
    }
}

/* Hashes the token or the "name:password" of an Authorization header. Returns false if it has neither. */
static bool digest_of_login(const char *authorization, unsigned char digest[DIGEST_SIZE])
{
    static const char scheme[] = "Basic ", token_scheme[] = "Bearer ";
    gnutls_datum_t encoded, login;
    int rv;

    if (authorization != NULL && strncasecmp(authorization, token_scheme, strlen(token_scheme)) == 0) {
        authorization += strlen(token_scheme);
        return hash_token(authorization + strspn(authorization, " "), digest) == 0;
    }
    if (authorization == NULL || strncasecmp(authorization, scheme, strlen(scheme)) != 0) {
        return false;
    }
    authorization += strlen(scheme);
    encoded = (gnutls_datum_t){.data = (unsigned char *)authorization, .size = (unsigned)strlen(authorization)};
    if (gnutls_base64_decode2(&encoded, &login) != 0) {
        return false;
    }
    rv = hash_login((const char *)login.data, login.size, digest);
    gnutls_free(login.data);
    return rv == 0;
}

/* A request has the permissions that everyone has, and those of the user whose login matches. */
struct login users_log_in(struct users *users, const char *authorization)
{
    unsigned char digest[DIGEST_SIZE];
    bool has_login = digest_of_login(authorization, digest);
    struct login login = {0};

    pthread_mutex_lock(&users->mutex);
    login.permissions = users->everyone;

    /* Compare with every user, and mask instead of branching, so that the time does not show which one matches. */
    for (size_t i = 0; has_login && i < users->n; i++) {
        unsigned matches = gnutls_memcmp(digest, users->list[i].digest, DIGEST_SIZE) == 0;

        login.permissions |= users->list[i].login.permissions & (0u - matches);
        login.user |= users->list[i].login.user & ((uint64_t)0 - matches);
    }
    pthread_mutex_unlock(&users->mutex);
    return login;
}
