#include "tools/dust/archive/target/s3_settings.h"

#include <stdio.h>
#include <string.h>

#include "tools/dust/archive/target/target.h"
#include "vfs/util/url.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"

static bool is_bucket_name(const char *text)
{
    return text[strspn(text, ".")] != '\0' && text[strspn(text, NAME_CHARACTERS)] == '\0';
}

/* Reads the parameters of an s3:// URL into the settings. `query` is empty, or begins at the question mark. */
static int read_query(const char *query, struct s3_settings *s, struct err *e)
{
    char source[S3_TEXT_MAX] = "";
    const struct {
        const char *name;
        char *value;
        size_t size;
    } parameters[] = {{"endpoint=", s->endpoint_url, sizeof s->endpoint_url},
        {"region=", s->choice.region, sizeof s->choice.region},
        {"profile=", s->choice.profile, sizeof s->choice.profile},
        {"addressing_style=", s->addressing_style, sizeof s->addressing_style},
        {"credential_source=", source, sizeof source}};

    for (size_t len; *query != '\0'; query += len) {
        bool known = false;

        query++; /* the ? or the & */
        len = strcspn(query, "&");
        for (size_t i = 0; i < sizeof parameters / sizeof parameters[0]; i++) {
            size_t n = strlen(parameters[i].name);

            known = known || (strncmp(query, parameters[i].name, n) == 0 &&
                                 url_decode(query + n, len - n, parameters[i].value, parameters[i].size));
        }

        /* The error shows only the parameter's name, because its value may be a secret. */
        if (!known) {
            return err_set(e, DUST_MISUSE,
                "an s3:// URL cannot have the parameter \"%.*s\": it takes endpoint=URL, region=NAME, profile=NAME, "
                "addressing_style=virtual and credential_source=Ec2InstanceMetadata",
                (int)strcspn(query, "=&"), query);
        }
    }
    s->choice.wants_instance_role = strcmp(source, "Ec2InstanceMetadata") == 0;
    if (source[0] != '\0' && !s->choice.wants_instance_role) {
        return err_set(e, DUST_MISUSE,
            "credential_source in an s3:// URL can only be Ec2InstanceMetadata. For other sources, remove it");
    }
    return DUST_OK;
}

/* Makes "a//b/" and "/a/b" both "a/b/". Returns false if a part is "." or "..". */
static bool read_prefix(const char *text, size_t len, char prefix[S3_TEXT_MAX])
{
    char decoded[S3_TEXT_MAX - 1], *rest = NULL;
    size_t n = 0;

    if (!url_decode(text, len, decoded, sizeof decoded)) {
        return false;
    }
    for (const char *part = strtok_r(decoded, "/", &rest); part != NULL; part = strtok_r(NULL, "/", &rest)) {
        if (strcmp(part, ".") == 0 || strcmp(part, "..") == 0) {
            return false;
        }
        n += (size_t)snprintf(prefix + n, S3_TEXT_MAX - n, "%s/", part);
    }
    return true;
}

static int read_url(const char *url, struct s3_settings *s, struct err *e)
{
    const char *bucket = url + strlen("s3://");
    size_t bucket_len = strcspn(bucket, "/?"), path_len = strcspn(bucket, "?");

    if (!url_decode(bucket, bucket_len, s->bucket, sizeof s->bucket) || !is_bucket_name(s->bucket)) {
        return err_set(e, DUST_MISUSE, /* the URL is not repeated, because it may hold a secret */
            "an s3:// URL begins with the name of a bucket, as in s3://BUCKET/PREFIX. Give the server in "
            "AWS_ENDPOINT_URL, and the credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
    }
    if (!read_prefix(bucket + bucket_len, path_len - bucket_len, s->prefix)) {
        return err_set(e, DUST_MISUSE, "the prefix in an s3:// URL cannot contain \".\", \"..\" or %%00");
    }
    return read_query(bucket + path_len, s, e);
}

int s3_settings_locate(struct s3_settings *s, struct err *e)
{
    struct aws_config config;
    int rv = aws_config_read(&config, &s->choice, e);

    if (rv == DUST_OK) {
        rv = aws_endpoint_of_bucket(&config, s->bucket, s->endpoint_url, s->addressing_style, &s->endpoint, e);
        aws_config_free(&config);
    }
    return rv;
}

int s3_settings_read(const char *url, struct s3_settings *s, struct err *e)
{
    int rv;

    memset(s, 0, sizeof *s);
    rv = read_url(url, s, e);
    return rv == DUST_OK ? s3_settings_locate(s, e) : rv;
}
