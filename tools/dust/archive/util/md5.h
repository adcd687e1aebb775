/* md5 - the digest of RFC 1321, which libsodium lacks. It is only for Content-MD5, and protects no secret. */
#ifndef DUST_TOOLS_ARCHIVE_MD5_H
#define DUST_TOOLS_ARCHIVE_MD5_H

#include <stddef.h>
#include <stdint.h>

#define MD5_SIZE 16

void md5_digest(const uint8_t *data, size_t len, uint8_t out[MD5_SIZE]);

#endif
