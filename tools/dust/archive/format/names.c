#include "tools/dust/archive/format/names.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define SNAPSHOT_FORMAT "%020" PRIu64 "-%016" PRIu64 "-%" PRIu64

static struct name format(const char *fmt, ...) __attribute__((format(printf, 1, 2)));
static struct name format(const char *fmt, ...)
{
    struct name name;
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(name.text, sizeof name.text, fmt, ap);
    va_end(ap);
    return name;
}

struct name name_of_cluster(unsigned generation)
{
    return format("clusters/%04u", generation);
}

struct name name_in_generation(unsigned generation, const char *what)
{
    return format("%04u/%s", generation, what);
}

struct name name_of_log(unsigned generation, uint64_t index)
{
    return format("%04u/log/%020" PRIu64, generation, index);
}

struct name name_of_snapshot(unsigned generation, const struct snapshot_id *id)
{
    return format("%04u/snapshots/" SNAPSHOT_FORMAT, generation, id->index, id->time_us, id->member);
}

struct name name_of_piece(unsigned generation, const struct snapshot_id *id, uint64_t piece)
{
    return format("%04u/pages/" SNAPSHOT_FORMAT "-%08" PRIu64, generation, id->index, id->time_us, id->member, piece);
}

const char *name_without_folder(const struct name *name)
{
    return strrchr(name->text, '/') + 1;
}

/* Reads `n` numbers with hyphens between them. The callers check the result by making the name again. */
static void read_numbers(const char *text, uint64_t *numbers, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        char *end;

        numbers[i] = strtoull(text, &end, 10);
        text = *end == '-' ? end + 1 : end;
    }
}

static bool is_named(const char *text, struct name name)
{
    return strcmp(text, name_without_folder(&name)) == 0;
}

bool name_read_cluster(const char *text, uint64_t *generation)
{
    read_numbers(text, generation, 1);
    return *generation >= 1 && *generation <= GENERATION_MAX && is_named(text, name_of_cluster((unsigned)*generation));
}

bool name_read_log(const char *text, uint64_t *index)
{
    read_numbers(text, index, 1);
    return is_named(text, name_of_log(1, *index));
}

bool name_read_snapshot(const char *text, struct snapshot_id *id)
{
    uint64_t numbers[3];

    read_numbers(text, numbers, 3);
    *id = (struct snapshot_id){numbers[0], numbers[1], numbers[2]};
    return is_named(text, name_of_snapshot(1, id));
}

bool name_read_piece(const char *text, struct snapshot_id *id, uint64_t *piece)
{
    uint64_t numbers[4];

    read_numbers(text, numbers, 4);
    *id = (struct snapshot_id){numbers[0], numbers[1], numbers[2]};
    *piece = numbers[3];
    return is_named(text, name_of_piece(1, id, *piece));
}
