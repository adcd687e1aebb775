#include "vfs/disk/lengthening.h"

#include "vfs/format/mark.h"

void lengthening_init(struct lengthening *l)
{
    *l = (struct lengthening){.known_bytes = 0};
    pthread_mutex_init(&l->mutex, NULL);
}

void lengthening_deinit(struct lengthening *l)
{
    pthread_mutex_destroy(&l->mutex);
}

/* Decides whether the file is a member's, with a valid page count in its header. Only then does SQLite ignore what is
 * added to its end. */
static bool has_page_count(sqlite3_file *file)
{
    uint8_t header[HEADER_SIZE];

    if (file->pMethods->xRead(file, header, sizeof header, 0) != SQLITE_OK || mark_read(header, NULL) != MARK_DUST) {
        return false;
    }
    return header_n_pages(header) != 0 && header_change_counter(header) == header_valid_for(header);
}

/* Extends the file to the wanted length if it is shorter, and returns whether it has done so. The caller holds the
 * mutex. */
static bool lengthen(struct lengthening *l, sqlite3_file *file)
{
    int64_t bytes = l->wanted_bytes;
    sqlite3_int64 size;

    if (l->is_paused || bytes <= l->known_bytes || file->pMethods->xFileSize(file, &size) != SQLITE_OK) {
        return false;
    }
    l->known_bytes = size;
    if (bytes <= size || !has_page_count(file)) {
        return false;
    }

    /* A checkpoint may be extending the file right now, and a smaller length would cut off its pages. */
    if (bytes < l->checkpoint_bytes) {
        bytes = l->checkpoint_bytes;
    }
    if (file->pMethods->xTruncate(file, bytes) != SQLITE_OK) {
        return false;
    }
    l->known_bytes = bytes;
    return true;
}

bool lengthening_commit(struct lengthening *l, sqlite3_file *file, int64_t bytes)
{
    bool has_changed;

    pthread_mutex_lock(&l->mutex);
    l->wanted_bytes = bytes;
    has_changed = lengthen(l, file);
    pthread_mutex_unlock(&l->mutex);
    return has_changed;
}

void lengthening_begin_checkpoint(struct lengthening *l, int64_t bytes)
{
    pthread_mutex_lock(&l->mutex);
    l->checkpoint_bytes = bytes;
    pthread_mutex_unlock(&l->mutex);
}

void lengthening_pause(struct lengthening *l)
{
    pthread_mutex_lock(&l->mutex);
    l->is_paused = true;
    pthread_mutex_unlock(&l->mutex);
}

void lengthening_resume(struct lengthening *l, sqlite3_file *file)
{
    pthread_mutex_lock(&l->mutex);
    l->is_paused = false;
    l->checkpoint_bytes = 0;
    l->known_bytes = 0;
    lengthen(l, file);
    pthread_mutex_unlock(&l->mutex);
}
