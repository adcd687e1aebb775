#include "tools/dust/archive/aws/credential_services.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "tools/dust/archive/aws/credential_reply.h"
#include "tools/dust/archive/aws/s3_reply.h"
#include "tools/dust/common/utf8.h"
#include "vfs/util/fd.h"

#define TOKEN_FILE_MAX ((size_t)64 << 10)
#define CONTAINER_RELATIVE "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"
#define CONTAINER_FULL "AWS_CONTAINER_CREDENTIALS_FULL_URI"
#define INSTANCE_ENDPOINT "AWS_EC2_METADATA_SERVICE_ENDPOINT"
#define INSTANCE_ROLES "/latest/meta-data/iam/security-credentials/"

static const char *text_of(const struct buffer *b)
{
    return b->data != NULL ? (const char *)b->data : "";
}

/* Makes a string of the buffer, without white space at its end. Returns false if memory runs out. */
static bool end_text(struct buffer *b)
{
    while (b->len > 0 && b->data[b->len - 1] <= ' ') {
        b->len--;
    }
    return append_texts(b, "", NULL);
}

/* Reads a token from a file, and checks that it is a single line. The file is read for each request, because its owner
 * replaces the token before it expires. */
static int read_token(const struct aws_config *c, const char *name, struct buffer *out, struct err *e)
{
    char path[PATH_MAX];
    int fd = open(aws_path(c, name, path), O_RDONLY | O_CLOEXEC | O_NONBLOCK), error;
    bool has_room = buffer_reserve(out, TOKEN_FILE_MAX);
    ssize_t n = fd >= 0 && has_room ? read(fd, out->data, TOKEN_FILE_MAX) : -1;

    error = errno;
    fd_close(fd);
    if (n < 0) {
        return err_set(e, DUST_MISUSE, "cannot read the token file %.200s: %s. Check its name and its permissions",
            path, strerror(error));
    }
    out->len = (size_t)n;
    if (out->len >= 3 && memcmp(out->data, UTF8_BYTE_ORDER_MARK, 3) == 0) {
        out->len -= 3;
        memmove(out->data, out->data + 3, out->len);
    }
    if (!end_text(out)) {
        return out_of_memory(e);
    }

    /* A file that fills the buffer may have been read only in part. */
    if (out->len == 0 || (size_t)n == TOKEN_FILE_MAX || !is_one_line(text_of(out))) {
        return err_set(e, DUST_MISUSE, "the token file %.200s must hold one token, on one line", path);
    }
    return DUST_OK;
}

/* ---- STS ---- */

static bool add_field(struct buffer *form, const char *name, const char *value)
{
    return value == NULL || (append_texts(form, "&", name, "=", NULL) && url_encode(form, value, false));
}

static bool make_form(const struct aws_role *role, const char *token, struct buffer *form)
{
    return append_texts(
               form, "Action=AssumeRole", token != NULL ? "WithWebIdentity" : "", "&Version=2011-06-15", NULL) &&
           add_field(form, "RoleArn", role->arn) &&
           add_field(form, "RoleSessionName", role->session_name != NULL ? role->session_name : "dust") &&
           add_field(form, "DurationSeconds", role->duration_seconds) &&
           (token != NULL ? add_field(form, "WebIdentityToken", token)
                          : add_field(form, "ExternalId", role->external_id));
}

/* Describes a refusal by STS, and decides whether another attempt may succeed. `secret` is the token that was sent,
 * which a server may quote. */
static int sts_failure(
    const struct web_client *w, const struct exchange *x, const char *arn, const char *secret, struct err *e)
{
    char problem[S3_PROBLEM_MAX], code[S3_CODE_MAX];
    bool is_transient;

    s3_reply_problem(s3_reply_of(&w->reply), secret, code, problem);
    /* An expired web identity is replaced in its file. */
    is_transient = status_is_transient(x->status) || strcmp(code, "Throttling") == 0 ||
                   strcmp(code, "IDPCommunicationError") == 0 || strcmp(code, "ExpiredTokenException") == 0;
    return err_set(e, is_transient ? DUST_AGAIN : DUST_MISUSE,
        "assuming the role %.120s at %.100s failed with status %ld%s. %s", arn, x->endpoint->origin, x->status, problem,
        is_transient      ? "Try again later"
        : code[0] != '\0' ? "Check the role's name, and that it trusts this identity"
                          : "Check that AWS_ENDPOINT_URL_STS names an STS server");
}

/* Asks STS for the temporary credentials of a role. */
int credentials_of_role(const struct aws_config *c, const struct aws_role *role, const atomic_bool *cancelled,
    struct credentials *out, struct err *e)
{
    struct buffer token = {.data = NULL}, form = {.data = NULL};
    bool has_token = role->token_file != NULL;
    struct web_client w = {.curl = NULL};
    struct aws_endpoint sts;
    struct exchange x = {.method = "POST",
        .endpoint = &sts,
        .path = "/",
        .body = &form,
        .cancelled = cancelled,
        .remedy = "Check that STS can be reached there, or name it in AWS_ENDPOINT_URL_STS"};
    int rv = aws_endpoint_of_sts(c, &sts, e);

    if (rv == DUST_OK && has_token) {
        rv = read_token(c, role->token_file, &token, e);
    }
    if (rv == DUST_OK && !make_form(role, has_token ? text_of(&token) : NULL, &form)) {
        rv = out_of_memory(e);
    }
    if (rv == DUST_OK) {
        /* A web identity's token is its own proof. Any other request is signed with the source's credentials in
         * *out. */
        exchange_add_header(&x, "content-type", "application/x-www-form-urlencoded");
        rv = has_token ? exchange_run(&w, &x, e) : exchange_run_signed(&w, &x, out, "sts", e);
    }
    if (rv == DUST_OK && x.status != 200) {
        rv = sts_failure(&w, &x, role->arn, has_token ? text_of(&token) : out->token, e);
    }
    snprintf(out->origin, sizeof out->origin, "STS for the role %.150s", role->arn);
    if (rv == DUST_OK) {
        rv = credentials_from_xml(out, &w.reply, e);
    }
    web_client_close(&w);
    buffer_free(&token);
    buffer_free(&form);
    return rv;
}

/* ---- services on this machine ---- */

/* Runs a request, and fails unless its status is 200. The reply to a failed request is not shown, because it may hold a
 * secret. */
static int ask(struct web_client *w, struct exchange *x, const char *origin, struct err *e)
{
    int rv = exchange_run(w, x, e);

    if (rv == DUST_OK && x->status != 200) {
        return err_set(e, status_is_transient(x->status) ? DUST_AGAIN : DUST_MISUSE,
            "%s at %.200s answered the request for credentials with status %ld. %s", origin, x->endpoint->origin,
            x->status, x->remedy);
    }
    return rv;
}

bool has_container_endpoint(const struct aws_config *c)
{
    return aws_variable(c, CONTAINER_RELATIVE) != NULL || aws_variable(c, CONTAINER_FULL) != NULL;
}

/* Finds the container's credentials endpoint in the variables, and refuses one that is not safe to ask. */
static int find_container(const struct aws_config *c, struct aws_endpoint *p, struct err *e)
{
    static const char *const agents[] = {"169.254.170.2", "169.254.170.23", "fd00:ec2::23"}; /* of ECS and EKS */
    const char *relative = aws_variable(c, CONTAINER_RELATIVE), *full = aws_variable(c, CONTAINER_FULL);
    const char *certificates = aws_setting(c, "AWS_CA_BUNDLE", "ca_bundle");
    char url[2 * ENDPOINT_URL_MAX];

    if (relative != NULL) {
        snprintf(url, sizeof url, "http://%s%s", agents[0], relative);
        if (relative[0] != '/' || !aws_endpoint_parse(p, url)) {
            return err_set(e, DUST_MISUSE, CONTAINER_RELATIVE " must be a path that begins with a slash");
        }
    } else if (full == NULL || !aws_endpoint_parse(p, full)) {
        return err_set(e, DUST_MISUSE, CONTAINER_FULL " must be set to the URL of the container's credentials");
    }

    /* Plain HTTP is allowed only for the agents and for loopback addresses, which are asked without a proxy. */
    for (size_t i = 0; i < sizeof agents / sizeof agents[0]; i++) {
        p->avoids_proxy = p->avoids_proxy || strcasecmp(p->host, agents[i]) == 0;
    }
    if (!p->is_https && !p->avoids_proxy) {
        return err_set(e, DUST_MISUSE,
            CONTAINER_FULL " names %.200s, from where credentials would travel unencrypted. Use https://, a loopback "
                           "address, or the address of the ECS or EKS agent",
            p->origin);
    }
    aws_path(c, certificates != NULL ? certificates : "", p->ca_bundle);
    return DUST_OK;
}

/* Fetches credentials from the endpoint that the AWS_CONTAINER_ variables name. */
int credentials_of_container(
    const struct aws_config *c, const atomic_bool *cancelled, struct credentials *out, struct err *e)
{
    const char *file = aws_variable(c, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
    const char *authorization = aws_variable(c, "AWS_CONTAINER_AUTHORIZATION_TOKEN");
    struct buffer token = {.data = NULL};
    struct web_client w = {.curl = NULL};
    struct aws_endpoint container;
    struct exchange x = {.method = "GET",
        .endpoint = &container,
        .path = "",
        .cancelled = cancelled,
        .remedy = "Check the container's role, its credentials agent, and the AWS_CONTAINER_ variables"};
    int rv = find_container(c, &container, e);

    snprintf(out->origin, sizeof out->origin, "the container's endpoint");

    /* A token in a file takes precedence over one in the variable. */
    if (rv == DUST_OK && file != NULL) {
        rv = read_token(c, file, &token, e);
        authorization = text_of(&token);
    }
    if (rv == DUST_OK && authorization != NULL) {
        exchange_add_header(&x, "authorization", authorization);
        if (!is_one_line(authorization)) {
            rv = err_set(e, DUST_MISUSE, "AWS_CONTAINER_AUTHORIZATION_TOKEN must be one line");
        }
    }
    if (rv == DUST_OK) {
        rv = ask(&w, &x, out->origin, e);
    }
    if (rv == DUST_OK) {
        rv = credentials_from_json(out, &w.reply, e);
    }
    web_client_close(&w);
    buffer_free(&token);
    return rv;
}

/* Finds the endpoint of the instance metadata service, unless the settings forbid its use. */
static int find_instance(const struct aws_config *c, struct aws_endpoint *p, struct err *e)
{
    const char *url = aws_setting(c, INSTANCE_ENDPOINT, "ec2_metadata_service_endpoint");
    const char *mode = aws_setting(c, INSTANCE_ENDPOINT "_MODE", "ec2_metadata_service_endpoint_mode");
    const char *disabled = aws_variable(c, "AWS_EC2_METADATA_DISABLED");
    int rv;

    if (disabled != NULL && strcasecmp(disabled, "true") == 0) {
        return err_set(e, DUST_MISUSE,
            "credential_source asks for the instance's role, but AWS_EC2_METADATA_DISABLED is true. Remove one of "
            "them");
    }
    if (url == NULL) {
        url = mode != NULL && strcasecmp(mode, "IPv6") == 0 ? "http://[fd00:ec2::254]" : "http://169.254.169.254";
    }
    rv = aws_endpoint_of_url(c, url, INSTANCE_ENDPOINT, p, e);

    /* Through a proxy, the request would reach the service of the proxy's machine. */
    p->avoids_proxy = true;
    return rv;
}

/* Asks for a short text, and appends it to `out`. */
static int ask_for_line(struct web_client *w, struct exchange *x, const char *origin, struct buffer *out, struct err *e)
{
    int rv = ask(w, x, origin, e);

    if (rv == DUST_OK && (!end_text(&w->reply) || !append_texts(out, text_of(&w->reply), NULL))) {
        return out_of_memory(e);
    }
    if (rv == DUST_OK && (w->reply.len == 0 || !is_one_line(text_of(out)) || strchr(text_of(out), ' ') != NULL)) {
        return err_set(
            e, DUST_MISUSE, "the answer from %s at %.200s makes no sense. %s", origin, x->endpoint->origin, x->remedy);
    }
    return rv;
}

/* Fetches the credentials of an EC2 instance's role from its metadata service. Version 2 of the service takes three
 * requests: for a session's token, the role's name, and its credentials. */
int credentials_of_instance(
    const struct aws_config *c, const atomic_bool *cancelled, struct credentials *out, struct err *e)
{
    struct buffer nothing = {.data = (uint8_t *)""}, token = {.data = NULL}, path = {.data = NULL};
    struct web_client w = {.curl = NULL};
    struct aws_endpoint service;
    struct exchange session = {.method = "PUT",
        .endpoint = &service,
        .path = "/latest/api/token",
        .body = &nothing,
        .cancelled = cancelled,
        .remedy = "Check that this is an EC2 instance, and that its metadata options allow two hops for a container"};
    struct exchange x = {.method = "GET",
        .endpoint = &service,
        .path = INSTANCE_ROLES,
        .cancelled = cancelled,
        .remedy = "Check that the instance has a role"};
    int rv = append_texts(&path, INSTANCE_ROLES, NULL) ? find_instance(c, &service, e) : out_of_memory(e);

    snprintf(out->origin, sizeof out->origin, "the instance metadata service");
    exchange_add_header(&session, "x-aws-ec2-metadata-token-ttl-seconds", "300");
    if (rv == DUST_OK) {
        rv = ask_for_line(&w, &session, out->origin, &token, e);
    }
    exchange_add_header(&x, "x-aws-ec2-metadata-token", text_of(&token));
    if (rv == DUST_OK) {
        rv = ask_for_line(&w, &x, out->origin, &path, e);
    }

    /* The role's name has been appended to the path, which now leads to its credentials. */
    x.path = text_of(&path);
    if (rv == DUST_OK) {
        rv = ask(&w, &x, out->origin, e);
    }
    if (rv == DUST_OK) {
        rv = credentials_from_json(out, &w.reply, e);
    }
    web_client_close(&w);
    buffer_free(&token);
    buffer_free(&path);
    return rv;
}
