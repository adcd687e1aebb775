# What the static command (-Dstatic=true) has instead of the files that load libraries. The top meson.build links it.

# Its libdust-retry.so names no C library: see any_libc.c. Before glibc 2.34, dlsym() is in libdl.so.2. As an auxiliary library,
# that is loaded if it exists.
any_retry_lib = shared_module('dust-retry', retry_sources, 'any_libc.c',
  include_directories: root,
  c_args: ['-U_FILE_OFFSET_BITS', '-U_FORTIFY_SOURCE', '-fno-stack-protector', cc.get_supported_arguments('-mno-outline-atomics')],
  link_args: ['-nostdlib', '-s', '-Wl,--auxiliary=libdl.so.2',
    '-Wl,--wrap=dlsym,--wrap=pthread_atfork,--wrap=realpath,--wrap=strerror_r'],
  dependencies: sqlite3_headers,
  gnu_symbol_visibility: 'hidden',
  override_options: ['b_lto=false'],
)
static_sources = [
  files('linked.c', 'name_service.c', 'preloading.c', 'retry_file.c'),
  custom_target('retry_library',
    input: any_retry_lib,
    output: 'retry_library.c',
    command: [find_program('embed.sh'), '@INPUT@'],
    capture: true,
  ),
]
static_link_args = ['-static-pie', '-Wl,--wrap=dlopen,--wrap=getaddrinfo', '-Wl,--gc-sections']
