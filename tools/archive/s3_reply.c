#include "tools/archive/s3_reply.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ENTITY_MAX 10

static const char *find(struct s3_reply r, const char *text)
{
    return r.at < r.end ? memmem(r.at, (size_t)(r.end - r.at), text, strlen(text)) : NULL;
}

/* Decodes the entity at *at, and moves to its last byte. Servers escape only ASCII characters in this way. */
static char decode_entity(const char **at, const char *end)
{
    static const char *const names[] = {"&amp", "<lt", ">gt", "\"quot", "'apos"};
    const char *semicolon = memchr(*at, ';', (size_t)(end - *at < ENTITY_MAX ? end - *at : ENTITY_MAX));
    char name[ENTITY_MAX + 1];
    long code = 0;

    if (semicolon == NULL) {
        return '&';
    }
    snprintf(name, sizeof name, "%.*s", (int)(semicolon - *at - 1), *at + 1);
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        code = strcmp(name, names[i] + 1) == 0 ? names[i][0] : code;
    }
    if (name[0] == '#') {
        code = name[1] == 'x' ? strtol(name + 2, NULL, 16) : strtol(name + 1, NULL, 10);
    }
    if (code <= 0 || code >= 0x80) {
        return '&';
    }
    *at = semicolon;
    return (char)code;
}

bool s3_reply_next(struct s3_reply *r, const char *element, char *out, size_t size)
{
    const char *text, *end;
    char tag[64];
    size_t n = 0;

    out[0] = '\0';
    snprintf(tag, sizeof tag, "<%s>", element);
    text = find(*r, tag);
    if (text == NULL) {
        return false;
    }
    text += strlen(tag);
    end = find((struct s3_reply){text, r->end}, "<");
    if (end == NULL) {
        return false;
    }
    for (; text < end && n + 1 < size; text++) {
        out[n++] = (char)(*text == '&' ? decode_entity(&text, end) : *text);
    }
    out[n] = '\0';
    r->at = end;
    return true;
}

bool s3_reply_find(struct s3_reply r, const char *element, char *out, size_t size)
{
    return s3_reply_next(&r, element, out, size);
}

bool s3_reply_is_listing(struct s3_reply r)
{
    return find(r, "</ListBucketResult>") != NULL;
}
