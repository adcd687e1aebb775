/* authorities - the certificate authorities that a request over HTTPS trusts.
 *
 * They are in the file that the caller names, or else in SSL_CERT_FILE, or else in the system's file. The static command's libcurl
 * knows of no such file, because each distribution has its own path. */
#ifndef DUST_TOOLS_ARCHIVE_AWS_AUTHORITIES_H
#define DUST_TOOLS_ARCHIVE_AWS_AUTHORITIES_H

#include <curl/curl.h>

/* `named` may be empty. */
void authorities_set(CURL *curl, const char *named);

/* For a certificate that was refused: `usual`, or what to copy if there are no authorities at all. */
const char *authorities_remedy(const char *named, const char *usual);

#endif
