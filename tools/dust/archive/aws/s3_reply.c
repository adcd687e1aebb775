#include "tools/dust/archive/aws/s3_reply.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ENTITY_MAX 10
#define MESSAGE_MAX 200
#define QUOTE_LEN 16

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

    /* Each of the names is a character, followed by the name of its entity. */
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

/* Copies the text of the next element with this name, decoding its XML entities. */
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

/* Turns the XML of an error reply into a short text that is safe to log. */
void s3_reply_problem(struct s3_reply r, const char *secret, char code[S3_CODE_MAX], char problem[S3_PROBLEM_MAX])
{
    char message[MESSAGE_MAX + QUOTE_LEN];
    size_t n;

    s3_reply_find(r, "Code", code, S3_CODE_MAX);
    s3_reply_find(r, "Message", message, sizeof message);
    n = strnlen(message, MESSAGE_MAX);

    /* A server may quote the request's token, which must not reach the log. */
    if (secret[0] != '\0' && memmem(message, strlen(message), secret, strnlen(secret, QUOTE_LEN)) != NULL) {
        n = 0;
    }

    /* The caller adds its own full stop. */
    n -= n != 0 && message[n - 1] == '.';
    snprintf(
        problem, S3_PROBLEM_MAX, "%s%s%s%.*s", code[0] != '\0' ? ", " : "", code, n != 0 ? ": " : "", (int)n, message);

    /* The server's text must not break the line. */
    for (char *c = problem; *c != '\0'; c++) {
        *c = (char)((unsigned char)*c < ' ' ? ' ' : *c);
    }
}

enum s3_body s3_reply_classify(struct s3_reply r)
{
    /* A server may send spaces to keep the connection open while it works. */
    while (r.at < r.end && (unsigned char)*r.at <= ' ') {
        r.at++;
    }

    /* No object of an archive begins like a document. */
    if (r.at == r.end || *r.at != '<') {
        return S3_BODY_PLAIN;
    }
    if (find(r, "<Error") != NULL) {
        return S3_BODY_ERROR;
    }
    return find(r, "<html") != NULL || find(r, "<HTML") != NULL ? S3_BODY_WEB_PAGE : S3_BODY_PLAIN;
}

bool s3_reply_is_listing(struct s3_reply r)
{
    return find(r, "</ListBucketResult>") != NULL;
}

bool s3_reply_is_cut_listing(struct s3_reply r)
{
    return !s3_reply_is_listing(r) && (find(r, "<ListBucketResult") != NULL || find(r, "</") == NULL);
}
