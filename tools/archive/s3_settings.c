#include "tools/archive/s3_settings.h"

#include <ctype.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "tools/archive/target.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"

/* Without the white space around it, such as the newline that ends a secret's file. Returns whether anything is left.
 */
static bool copy_trimmed(const char *text, char *out, size_t size)
{
    size_t n;

    text += strspn(text, " \t\r\n");
    for (n = strlen(text); n > 0 && isspace((unsigned char)text[n - 1]); n--) {
    }
    snprintf(out, size, "%.*s", (int)n, text);
    return n != 0;
}

static bool variable(const char *name, char *out, size_t size)
{
    const char *value = getenv(name);

    return copy_trimmed(value != NULL ? value : "", out, size);
}

/* ---- ~/.aws/credentials and ~/.aws/config ---- */

static FILE *open_aws_file(const char *path_variable, const char *name)
{
    const char *home = getenv("HOME");
    char path[PATH_MAX];

    if (!variable(path_variable, path, sizeof path)) {
        snprintf(path, sizeof path, "%s/.aws/%s", home != NULL ? home : "", name);
    }
    return fopen(path, "re");
}

static bool is_section_of(const char *line, const char *profile)
{
    line += 1 + strspn(line + 1, " \t");
    line += strncmp(line, "profile ", strlen("profile ")) == 0 ? strlen("profile ") : 0;
    return strncmp(line, profile, strlen(profile)) == 0 &&
           line[strlen(profile) + strspn(line + strlen(profile), " \t")] == ']';
}

/* Closes the file, which may be NULL. */
static bool find_in_file(FILE *file, const char *profile, const char *key, char *out, size_t size)
{
    bool in_profile = false, found = false;
    size_t room = 0;
    char *text = NULL;

    out[0] = '\0';
    if (file == NULL) {
        return false;
    }
    while (!found && getline(&text, &room, file) >= 0) {
        const char *line = text + strspn(text, " \t\xef\xbb\xbf"); /* a byte order mark too */
        const char *after_key = strncasecmp(line, key, strlen(key)) == 0 ? line + strlen(key) : "";

        after_key += strspn(after_key, " \t");
        if (line[0] == '[') {
            in_profile = is_section_of(line, profile);
        } else if (in_profile && after_key[0] == '=') {
            found = copy_trimmed(after_key + 1, out, size);
        }
    }
    free(text);
    fclose(file);
    return found;
}

static bool from_profile(const struct s3_settings *s, const char *key, char *out, size_t size)
{
    return find_in_file(open_aws_file("AWS_SHARED_CREDENTIALS_FILE", "credentials"), s->profile, key, out, size) ||
           find_in_file(open_aws_file("AWS_CONFIG_FILE", "config"), s->profile, key, out, size);
}

void s3_settings_refresh(struct s3_settings *s)
{
    if (!s->profile_in_url && variable("AWS_ACCESS_KEY_ID", s->access_key, sizeof s->access_key)) {
        variable("AWS_SECRET_ACCESS_KEY", s->secret_key, sizeof s->secret_key);
        variable("AWS_SESSION_TOKEN", s->token, sizeof s->token);
    } else {
        from_profile(s, "aws_access_key_id", s->access_key, sizeof s->access_key);
        from_profile(s, "aws_secret_access_key", s->secret_key, sizeof s->secret_key);
        from_profile(s, "aws_session_token", s->token, sizeof s->token);
    }
}

/* ---- the URL ---- */

static bool is_name(const char *text)
{
    return text[0] != '\0' && text[strspn(text, NAME_CHARACTERS)] == '\0';
}

static int read_query(const char *query, struct s3_settings *s, char endpoint[S3_TEXT_MAX], struct err *e)
{
    const struct {
        const char *name;
        char *value;
        size_t size;
    } parameters[] = {{"endpoint=", endpoint, S3_TEXT_MAX}, {"region=", s->region, sizeof s->region},
        {"profile=", s->profile, sizeof s->profile}};

    for (size_t len; *query != '\0'; query += len) {
        bool known = false;

        query++; /* the ? or the & */
        len = strcspn(query, "&");
        for (size_t i = 0; i < sizeof parameters / sizeof parameters[0]; i++) {
            size_t n = strlen(parameters[i].name);

            known = known || (strncmp(query, parameters[i].name, n) == 0 &&
                                 url_decode(query + n, len - n, parameters[i].value, parameters[i].size));
        }
        if (!known) {
            return err_set(e, DUST_MISUSE,
                "an s3:// URL cannot have the parameter \"%.*s\": it takes endpoint=URL, region=NAME and profile=NAME",
                (int)strcspn(query, "=&"), query);
        }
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

static int read_url(const char *url, struct s3_settings *s, char endpoint[S3_TEXT_MAX], struct err *e)
{
    const char *bucket = url + strlen("s3://");
    size_t bucket_len = strcspn(bucket, "/?"), path_len = strcspn(bucket, "?");

    if (!url_decode(bucket, bucket_len, s->bucket, sizeof s->bucket) || !is_name(s->bucket)) {
        return err_set(e, DUST_MISUSE, /* the URL is not repeated, because it may hold a secret */
            "an s3:// URL begins with the name of a bucket, as in s3://BUCKET/PREFIX. Give the server in "
            "AWS_ENDPOINT_URL, and the credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
    }
    if (!read_prefix(bucket + bucket_len, path_len - bucket_len, s->prefix)) {
        return err_set(e, DUST_MISUSE, "the prefix in an s3:// URL cannot contain \".\", \"..\" or %%00");
    }
    /* Refused with every libcurl, so that what one machine has written can be restored on another. */
    if (strchr(s->prefix, '+') != NULL) {
        return err_set(e, DUST_MISUSE,
            "the prefix in an s3:// URL cannot contain \"+\", which libcurl 8.14 signs wrongly. "
            "Choose a prefix without it");
    }
    return read_query(bucket + path_len, s, endpoint, e);
}

static int choose_base(struct s3_settings *s, char *endpoint, struct err *e)
{
    const char *domain = strncmp(s->region, "cn-", 3) == 0 ? "amazonaws.com.cn" : "amazonaws.com";
    const char *host = strstr(endpoint, "://");

    if (endpoint[0] == '\0' && strchr(s->bucket, '.') != NULL) { /* AWS's certificate does not cover such a host name */
        snprintf(s->base, sizeof s->base, "https://s3.%s.%s/%s", s->region, domain, s->bucket);
        return DUST_OK;
    }
    if (endpoint[0] == '\0') {
        snprintf(s->base, sizeof s->base, "https://%s.s3.%s.%s", s->bucket, s->region, domain);
        return DUST_OK;
    }
    if ((strncasecmp(endpoint, "http://", 7) != 0 && strncasecmp(endpoint, "https://", 8) != 0) || host == NULL ||
        host[3] == '\0' || strpbrk(endpoint, "@?# ") != NULL) {
        return err_set(
            e, DUST_MISUSE, "the S3 endpoint (AWS_ENDPOINT_URL) must be http://HOST[:PORT] or https://HOST[:PORT]");
    }
    for (size_t n = strlen(endpoint); endpoint[n - 1] == '/'; n--) {
        endpoint[n - 1] = '\0';
    }
    host += strlen("://");
    s->is_loopback = strncmp(host, "127.", 4) == 0 || strncmp(host, "[::1]", 5) == 0 ||
                     (strncasecmp(host, "localhost", 9) == 0 && strchr(":/", host[9]) != NULL);
    snprintf(s->base, sizeof s->base, "%s/%s", endpoint, s->bucket);
    return DUST_OK;
}

int s3_settings_read(const char *url, struct s3_settings *s, struct err *e)
{
    char endpoint[S3_TEXT_MAX] = "";
    int rv;

    memset(s, 0, sizeof *s);
    rv = read_url(url, s, endpoint, e);
    if (rv != DUST_OK) {
        return rv;
    }
    s->profile_in_url = s->profile[0] != '\0';
    if (!s->profile_in_url && !variable("AWS_PROFILE", s->profile, sizeof s->profile)) {
        snprintf(s->profile, sizeof s->profile, "default");
    }
    if (s->region[0] == '\0' && !variable("AWS_REGION", s->region, sizeof s->region) &&
        !variable("AWS_DEFAULT_REGION", s->region, sizeof s->region) &&
        !from_profile(s, "region", s->region, sizeof s->region)) {
        snprintf(s->region, sizeof s->region, "us-east-1");
    }
    if (!is_name(s->region)) {
        return err_set(e, DUST_MISUSE, "\"%s\" is not the name of a region, such as us-east-1", s->region);
    }
    if (endpoint[0] == '\0' && !variable("AWS_ENDPOINT_URL_S3", endpoint, sizeof endpoint) &&
        !variable("AWS_ENDPOINT_URL", endpoint, sizeof endpoint)) {
        from_profile(s, "endpoint_url", endpoint, sizeof endpoint);
    }
    s3_settings_refresh(s);
    if (s->access_key[0] == '\0' || s->secret_key[0] == '\0' || strpbrk(s->token, "\r\n") != NULL) {
        return err_set(e, DUST_MISUSE,
            "there are no credentials for the bucket %s. Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or add the "
            "profile \"%s\" to ~/.aws/credentials",
            s->bucket, s->profile);
    }
    return choose_base(s, endpoint, e);
}
