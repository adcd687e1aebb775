#include "tools/dust/archive/aws/authorities.h"

#include <stdbool.h>
#include <stdlib.h>
#include <unistd.h>

static const char *chosen_by_user(const char *named)
{
    const char *file = named[0] != '\0' ? named : getenv("SSL_CERT_FILE");

    return file != NULL && file[0] != '\0' ? file : NULL;
}

/* Returns the first readable file of CA certificates among those of the common distributions, or NULL. */
static const char *system_file(void)
{
    static const char *const files[] = {
        "/etc/ssl/certs/ca-certificates.crt",                /* Debian, Ubuntu, Alpine, Arch, distroless */
        "/etc/pki/tls/certs/ca-bundle.crt",                  /* Fedora, RHEL, Amazon Linux */
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* their newer versions */
        "/etc/ssl/ca-bundle.pem",                            /* openSUSE */
        "/etc/ssl/certs/ca-bundle.crt",                      /* NixOS */
        "/etc/ssl/cert.pem",                                 /* Alpine without the package ca-certificates */
    };

    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
        if (access(files[i], R_OK) == 0) {
            return files[i];
        }
    }
    return NULL;
}

/* Decides whether libcurl has no usable default file of CA certificates. An older libcurl cannot be asked, but it is
 * the system's, and knows the path. */
static bool lacks_own_file(CURL *curl)
{
#if CURL_AT_LEAST_VERSION(7, 84, 0)
    char *file = NULL;

    return curl_easy_getinfo(curl, CURLINFO_CAINFO, &file) == CURLE_OK && (file == NULL || access(file, R_OK) != 0);
#else
    (void)curl;
    return false;
#endif
}

void authorities_set(CURL *curl, const char *named)
{
    const char *file = chosen_by_user(named);

    if (file == NULL && lacks_own_file(curl)) {
        file = system_file();
    }
    if (file != NULL) {
        curl_easy_setopt(curl, CURLOPT_CAINFO, file);
    }
}

const char *authorities_remedy(const char *named, const char *usual)
{
    return chosen_by_user(named) != NULL || system_file() != NULL
               ? usual
               : "This system has no CA certificates. Install the package ca-certificates, or copy "
                 "/etc/ssl/certs/ca-certificates.crt from another system or image to the same path, or name such a "
                 "file in SSL_CERT_FILE";
}
