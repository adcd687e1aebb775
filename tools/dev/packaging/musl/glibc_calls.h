/* What libdust.so uses of glibc, and musl lacks or defines otherwise. The build for musl includes this file before each
 * source. */
#ifndef DUST_TOOLS_PACKAGING_MUSL_GLIBC_CALLS_H
#define DUST_TOOLS_PACKAGING_MUSL_GLIBC_CALLS_H

#include <linux/fs.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
#ifndef STATX_BTIME
#include <linux/stat.h>
#endif

#ifndef ACCESSPERMS
#define ACCESSPERMS (S_IRWXU | S_IRWXG | S_IRWXO)
#endif

#define renameat2(...) ((int)syscall(SYS_renameat2, __VA_ARGS__))
#define statx(...) ((int)syscall(SYS_statx, __VA_ARGS__))

/* musl's strerror_r() returns a number, and its strerror() is safe in any thread. */
#define strerror_r(number, buffer, size) ((void)(buffer), strerror(number))

/* dust calls this only to keep a library loaded, and musl never unloads one. */
#define dladdr1(address, info, extra, flags) ((void)(info), 0)

#endif
