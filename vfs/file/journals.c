/* The list is whole at every moment: a fork may come in the middle of a change. */
#include "vfs/file/journals.h"

#include <pthread.h>
#include <sqlite3ext.h>
#include <stdatomic.h>

#include "vfs/util/pointer.h"

static struct {
    pthread_mutex_t mutex;
    struct journal_name *lists[POINTER_LISTS]; /* by the name's address */
    /* A name of each list, or NULL. SQLite asks at every read transaction, and readers are to take no lock. */
    _Atomic(const char *) asked[POINTER_LISTS];
} journals = {.mutex = PTHREAD_MUTEX_INITIALIZER};

bool journals_known(const struct sqlite3_api_routines *api)
{
    return api->libversion_number() >= 3031000;
}

void journals_add(struct journal_name *j, const struct sqlite3_api_routines *api, const char *file_name)
{
    if (!journals_known(api) || file_name == NULL) {
        return;
    }
    j->name = api->filename_journal(file_name);
    pthread_mutex_lock(&journals.mutex);
    j->next = journals.lists[pointer_list(j->name)];
    journals.lists[pointer_list(j->name)] = j;
    pthread_mutex_unlock(&journals.mutex);
}

void journals_remove(struct journal_name *j)
{
    pthread_mutex_lock(&journals.mutex);
    atomic_store(&journals.asked[pointer_list(j->name)], NULL);
    for (struct journal_name **p = &journals.lists[pointer_list(j->name)]; *p != NULL; p = &(*p)->next) {
        if (*p == j) {
            *p = j->next;
            break;
        }
    }
    pthread_mutex_unlock(&journals.mutex);
}

/* With the mutex. */
static struct journal_name *find(const char *name)
{
    struct journal_name *j = journals.lists[pointer_list(name)];

    while (j != NULL && j->name != name) {
        j = j->next;
    }
    return j;
}

struct journal_name *journals_find(const char *name)
{
    struct journal_name *j;

    pthread_mutex_lock(&journals.mutex);
    j = find(name);
    pthread_mutex_unlock(&journals.mutex);
    return j;
}

bool journals_has(const char *name)
{
    const struct journal_name *j;

    if (atomic_load(&journals.asked[pointer_list(name)]) == name) {
        return name != NULL;
    }
    pthread_mutex_lock(&journals.mutex);
    j = find(name);
    if (j != NULL) {
        atomic_store(&journals.asked[pointer_list(name)], name);
    }
    pthread_mutex_unlock(&journals.mutex);
    return j != NULL && name != NULL;
}

void journals_forked(void)
{
    pthread_mutex_init(&journals.mutex, NULL);
}
