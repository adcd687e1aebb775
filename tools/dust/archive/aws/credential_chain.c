#include "tools/dust/archive/aws/credential_chain.h"

#include <sodium.h>
#include <string.h>

#include "tools/dust/archive/aws/credential_process.h"
#include "tools/dust/archive/aws/credential_reply.h"
#include "tools/dust/archive/aws/credential_services.h"

#define ROLES_MAX 8 /* in a row */

struct search {
    struct aws_config config;
    const atomic_bool *cancelled;
    struct credentials *out;
    bool was_costly;
};

static const char *value(const struct search *s, const char *profile, const char *key)
{
    return aws_section_value(&s->config, "profile", profile, key);
}

/* ---- the sources ---- */

static int from_variables(struct search *s, struct err *e)
{
    const char *access_key = aws_variable(&s->config, "AWS_ACCESS_KEY_ID");
    const char *secret_key = aws_variable(&s->config, "AWS_SECRET_ACCESS_KEY");

    if (access_key == NULL || secret_key == NULL) {
        return err_set(e, DUST_MISUSE,
            "there are no credentials in the variables. Set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
    }
    snprintf(s->out->origin, sizeof s->out->origin, "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
    return credentials_from_texts(
        s->out, access_key, secret_key, aws_variable(&s->config, "AWS_SESSION_TOKEN"), NULL, e);
}

static int from_keys(struct search *s, const char *profile, struct err *e)
{
    snprintf(s->out->origin, sizeof s->out->origin, "the AWS profile \"%.100s\"", profile);
    s->out->can_change = true;
    return credentials_from_texts(s->out, value(s, profile, "aws_access_key_id"),
        value(s, profile, "aws_secret_access_key"), value(s, profile, "aws_session_token"), NULL, e);
}

/* Runs the profile's credential_process, and reads the credentials from its output. */
static int from_process(struct search *s, const char *profile, struct err *e)
{
    struct buffer output = {.data = NULL};
    int rv;

    s->was_costly = true;
    snprintf(s->out->origin, sizeof s->out->origin, "the credential_process of the AWS profile \"%.100s\"", profile);
    rv = credential_process_run(value(s, profile, "credential_process"), s->out->origin, s->cancelled, &output, e);
    if (rv == DUST_OK) {
        rv = credentials_from_json(s->out, &output, e);
    }

    /* The output holds the secret key, so it is erased before it is freed. */
    if (output.data != NULL) {
        sodium_memzero(output.data, output.len);
    }
    buffer_free(&output);
    return rv;
}

static int from_role(struct search *s, const struct aws_role *role, struct err *e)
{
    s->was_costly = true;
    return credentials_of_role(&s->config, role, s->cancelled, s->out, e);
}

/* Gets the credentials from the source that a value of credential_source names. */
static int from_named_source(struct search *s, const char *source, struct err *e)
{
    if (strcmp(source, "Environment") == 0) {
        return from_variables(s, e);
    }
    s->was_costly = true;
    if (strcmp(source, "EcsContainer") == 0) {
        return credentials_of_container(&s->config, s->cancelled, s->out, e);
    }
    if (strcmp(source, "Ec2InstanceMetadata") == 0) {
        return credentials_of_instance(&s->config, s->cancelled, s->out, e);
    }
    return err_set(e, DUST_MISUSE, "credential_source must be Ec2InstanceMetadata, EcsContainer or Environment");
}

static int from_web_identity_variables(struct search *s, struct err *e)
{
    const struct aws_config *c = &s->config;
    struct aws_role role = {.arn = aws_setting(c, "AWS_ROLE_ARN", "role_arn"),
        .session_name = aws_setting(c, "AWS_ROLE_SESSION_NAME", "role_session_name"),
        .token_file = aws_variable(c, "AWS_WEB_IDENTITY_TOKEN_FILE")};

    return role.arn != NULL ? from_role(s, &role, e)
                            : err_set(e, DUST_MISUSE, "AWS_WEB_IDENTITY_TOKEN_FILE needs a role. Set AWS_ROLE_ARN");
}

/* ---- profiles ---- */

/* Gets the credentials that a profile has without assuming a role. DUST_NOTFOUND, without a message: it has none. */
static int from_plain_profile(struct search *s, const char *profile, struct err *e)
{
    static const char *const sign_ins[] = {"sso_session", "sso_start_url", "sso_account_id", "login_session"};

    if (value(s, profile, "aws_access_key_id") != NULL) {
        return from_keys(s, profile, e);
    }
    if (value(s, profile, "credential_process") != NULL) {
        return from_process(s, profile, e);
    }
    if (value(s, profile, "credential_source") != NULL) {
        return from_named_source(s, value(s, profile, "credential_source"), e);
    }

    /* The remaining settings show that the profile is meant to give credentials. Fail, so that the search does not go
     * on to another identity. */
    if (value(s, profile, "web_identity_token_file") != NULL || value(s, profile, "source_profile") != NULL) {
        return err_set(e, DUST_MISUSE, "the AWS profile \"%.100s\" names no role to assume. Add role_arn", profile);
    }
    for (size_t i = 0; i < sizeof sign_ins / sizeof sign_ins[0]; i++) {
        if (value(s, profile, sign_ins[i]) != NULL) {
            return err_set(e, DUST_MISUSE,
                "the AWS profile \"%.100s\" has %s, and dust cannot sign in that way. Use another profile, with "
                "credential_process = aws configure export-credentials --profile %.100s",
                profile, sign_ins[i], profile);
        }
    }
    return DUST_NOTFOUND;
}

static int from_profile(struct search *s, const char *profile, unsigned depth, struct err *e);

/* Gets the credentials with which the profile's role is assumed. */
static int from_source_of_role(struct search *s, const char *profile, unsigned depth, struct err *e)
{
    const char *source = value(s, profile, "credential_source"), *parent = value(s, profile, "source_profile");
    int rv;

    if ((source == NULL) == (parent == NULL)) {
        return err_set(e, DUST_MISUSE,
            "the AWS profile \"%.100s\" has role_arn, so it needs exactly one of source_profile, credential_source and "
            "web_identity_token_file",
            profile);
    }
    if (source != NULL) {
        return from_named_source(s, source, e);
    }
    if (depth == ROLES_MAX) {
        return err_set(e, DUST_MISUSE,
            "source_profile leads in a circle at the AWS profile \"%.100s\". Have it lead to one with credentials",
            profile);
    }
    /* A source's own keys come before its role. */
    rv = strcmp(parent, profile) == 0 || value(s, parent, "aws_access_key_id") != NULL
             ? from_plain_profile(s, parent, e)
             : from_profile(s, parent, depth + 1, e);
    if (rv == DUST_NOTFOUND) {
        return err_set(e, DUST_MISUSE,
            "there are no credentials in the AWS profile \"%.100s\", the source_profile of \"%.100s\". Add them to "
            "%.200s",
            parent, profile, s->config.credentials_path);
    }
    return rv;
}

/* Gets a profile's credentials, and assumes its role if it names one. DUST_NOTFOUND, without a message: the profile
 * says nothing about credentials. */
static int from_profile(struct search *s, const char *profile, unsigned depth, struct err *e)
{
    struct aws_role role = {.arn = value(s, profile, "role_arn"),
        .session_name = value(s, profile, "role_session_name"),
        .external_id = value(s, profile, "external_id"),
        .duration_seconds = value(s, profile, "duration_seconds"),
        .token_file = value(s, profile, "web_identity_token_file")};
    int rv;

    if (role.arn == NULL) {
        return from_plain_profile(s, profile, e);
    }
    if (value(s, profile, "mfa_serial") != NULL) {
        return err_set(e, DUST_MISUSE,
            "the AWS profile \"%.100s\" has mfa_serial, and dust cannot ask for a code. Use a role that needs none, or "
            "a profile with credential_process",
            profile);
    }

    /* Without a web identity, the request to STS is signed with the source's credentials, which this leaves in
     * s->out. */
    rv = role.token_file == NULL ? from_source_of_role(s, profile, depth, e) : DUST_OK;
    return rv == DUST_OK ? from_role(s, &role, e) : rv;
}

/* ---- the order ---- */

static int none_found(const struct aws_config *c, struct err *e)
{
    bool is_unreadable = c->unreadable.code != DUST_OK;

    return err_set(e, DUST_MISUSE,
        "there are no credentials for S3%s%.200s%s. %s the profile \"%.60s\" to %.120s. To use the role of an EC2 "
        "instance, add credential_source=Ec2InstanceMetadata to the profile or the URL",
        is_unreadable ? " (" : "", c->unreadable.text, is_unreadable ? ")" : "",
        c->choice.profile[0] != '\0' ? "Add keys for" : "Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or add",
        c->profile, c->credentials_path);
}

/* Decides whether the profile names credentials of its own. Such a profile comes before a web identity, whose variables
 * Kubernetes may have added unasked. */
static bool has_identity(const struct search *s, const char *profile)
{
    return value(s, profile, "aws_access_key_id") != NULL || value(s, profile, "source_profile") != NULL ||
           value(s, profile, "credential_source") != NULL;
}

/* Asks the first source that is set up: the one in the URL, the variables, a web identity, the profile, or the
 * container's endpoint. */
static int search(struct search *s, struct err *e)
{
    const struct aws_config *c = &s->config;
    bool uses_variables = c->choice.profile[0] == '\0';
    int rv;

    if (c->choice.wants_instance_role) {
        return from_named_source(s, "Ec2InstanceMetadata", e);
    }

    /* The variables count only if the URL names no profile. */
    if (uses_variables && aws_variable(c, "AWS_ACCESS_KEY_ID") != NULL) {
        return from_variables(s, e);
    }
    if (uses_variables && !has_identity(s, c->profile) && aws_variable(c, "AWS_WEB_IDENTITY_TOKEN_FILE") != NULL) {
        return from_web_identity_variables(s, e);
    }
    rv = from_profile(s, c->profile, 0, e);
    if (rv != DUST_NOTFOUND) {
        return rv;
    }
    /* A profile that was asked for and is missing is not replaced by another identity. */
    if (has_container_endpoint(c) && (!c->profile_is_named || value(s, c->profile, NULL) != NULL)) {
        return from_named_source(s, "EcsContainer", e);
    }
    return none_found(c, e);
}

int credentials_find(const struct aws_choice *choice, const atomic_bool *cancelled, struct credentials *out,
    bool *was_costly, struct err *e)
{
    struct search s = {.cancelled = cancelled, .out = out};
    int rv = aws_config_read(&s.config, choice, e);

    memset(out, 0, sizeof *out);
    if (rv == DUST_OK) {
        rv = search(&s, e);
        aws_config_free(&s.config);
    }
    out->can_change = out->can_change || s.was_costly;
    *was_costly = s.was_costly;
    return rv;
}
