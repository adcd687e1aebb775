project('dust', 'c',
  version: files('VERSION'),
  license: 'MIT',
  meson_version: '>=0.64',
  default_options: [
    'c_std=gnu2x',
    'warning_level=2',
    'buildtype=debugoptimized',
    'b_ndebug=true', # nothing may end a host program; tools/check also makes builds with assertions
  ],
)

cc = meson.get_compiler('c')
# The packages are made with Debian's compilers, for no other builds for Arm and musl (tools/dev/packaging/standalone/target.sh).
if cc.get_id() == 'gcc' and not cc.version().version_compare('>=16') and not meson.get_external_property('is_package', false)
  error('GCC is @0@, but dust needs 16 or later. Delete this build folder. '.format(cc.version()) +
    'Then name a newer GCC in CC, or run ./tools/install, which can fetch one. See "The compiler" in docs/install.md')
endif
add_project_arguments(
  cc.get_supported_arguments(
    '-Wshadow',
    '-Wvla',
    '-Wstrict-prototypes',
    '-Wmissing-prototypes',
    '-Wwrite-strings',
    '-Wimplicit-fallthrough',
    '-fno-common',
  ),
  '-D_GNU_SOURCE',
  '-DDUST_VERSION_TEXT="@0@"'.format(meson.project_version()),
  language: 'c',
)

if get_option('bug') != 'none'
  bug = 'BUG_' + get_option('bug').to_upper()
  if not import('fs').read('vfs/util/bug.h').contains('#define ' + bug + ' ')
    error('vfs/util/bug.h lists no bug named ' + get_option('bug'))
  endif
  add_project_arguments('-DDUST_BUG=' + bug, language: 'c')
  warning('this build loses data on purpose: bug=' + get_option('bug'))
endif

# Libraries. SQLite gives headers only: its functions come from whichever copy of it loads libdust.
static = get_option('static')
sqlite3 = dependency('sqlite3', version: '>=3.39', static: static)
sqlite3_headers = sqlite3.partial_dependency(compile_args: true, includes: true)
raft = dependency('raft', static: static)
cowsql = raft.version().startswith('0.22.') # driven by raft/cowsql/
if not cowsql and not raft.version().startswith('0.15.')
  error('found version @0@ of the raft library; dust needs 0.15 (Canonical) or 0.22 (cowsql). '.format(raft.version()) +
    'Install one of them, and name its pkgconfig folder in PKG_CONFIG_PATH')
endif
libuv = dependency('libuv', static: static)
nanomsg = dependency('nanomsg', static: static)
libsodium = dependency('libsodium', static: static)
xxhash = dependency('libxxhash', static: static)
if cc.has_function('XXH3_64bits_dispatch', prefix: '#include <xxh_x86dispatch.h>', dependencies: xxhash)
  add_project_arguments('-DHAVE_XXH_DISPATCH', language: 'c')
endif
libmnl = dependency('libmnl', static: static)
threads = dependency('threads')

# For code that runs on an application's threads, where dust may add 16 KB to the stack (tests/guest/test_stack.py).
# Inlining would keep the buffers of all callees on the stack at once. Sanitizers put padding around each variable.
frame_bytes_max = get_option('b_sanitize') == 'none' ? 4608 : 16384
small_frames = cc.get_supported_arguments(
  '-Wframe-larger-than=@0@'.format(frame_bytes_max), '--param=large-stack-frame=1000', '--param=large-stack-frame-growth=20')

root = include_directories('.')
standalone = get_option('standalone')

# The layers, lowest first. ARCHITECTURE.md gives the order of their sub-folders.
subdir('vfs')
subdir('raft')
subdir('ext')

dust_map = meson.current_source_dir() / 'ext' / 'dust.map'
# Optimised as a whole, from the sources: a commit and a read pass through many small functions of other files. The tests cannot be,
# for they put themselves between these files; and for a sanitizer it is not worth building everything twice.
whole = get_option('b_sanitize') == 'none' and get_option('optimization') in ['2', '3'] and cc.get_id() == 'gcc'
# The command and its modules take what they need of vfs/ and raft/ from `layers` too, so the product compiles them once.
layers = [dustraft, dustvfs]
if whole
  layers = static_library('dustlayers', dustvfs_sources, dustraft_sources,
    include_directories: root,
    c_args: [cc.get_supported_arguments('-fno-plt'), small_frames],
    dependencies: [sqlite3_headers, raft, libuv, nanomsg, libsodium, xxhash, threads],
    gnu_symbol_visibility: 'hidden',
    pic: true,
    override_options: ['b_lto=true'],
  )
endif
subdir('tools')

if static
  dusthttp = not http_found ? [] : static_library('dusthttp', http_sources,
    include_directories: root,
    dependencies: [http_dependencies, libsodium, sqlite3_headers, threads],
    gnu_symbol_visibility: 'hidden',
    pic: true,
  )
  dust_command = executable('dust', dust_command_sources, static_sources,
    archive_found ? 'tools/dust/archive/module.c' : [],
    whole ? dustext_sources : [],
    link_whole: [dusthttp, whole ? [] : dustext],
    link_with: [archive_found ? dustarchive : [], dustchanges, dustdoctor, dustcommon, layers],
    include_directories: root,
    link_args: static_link_args,
    dependencies: [sqlite3, raft, libuv, nanomsg, libsodium, xxhash, seccomp, libmnl, http_found ? http_dependencies : [],
      archive_found ? archive_dependencies : [], threads, cc.find_library('m')],
    override_options: ['b_pie=false', 'b_lto=@0@'.format(whole)], # b_pie would add -pie, which asks for a dynamic linker
    install: true,
  )
  alias_target('product', dust_command)
  subdir_done()
endif

dust_lib = shared_library('dust', 'tools/dust/run/preload/version_mark.c',
  whole ? dustext_sources : [],
  link_whole: whole ? [] : dustext,
  link_with: layers,
  include_directories: root,
  c_args: [cc.get_supported_arguments('-fno-plt'), small_frames],
  link_args: ['-Wl,--version-script=' + dust_map, '-Wl,-z,nodelete'] + (whole ? ['-flto=auto'] : []),
  link_depends: files('ext/dust.map'),
  dependencies: [sqlite3_headers, raft, libuv, nanomsg, libsodium, xxhash, threads],
  gnu_symbol_visibility: 'hidden',
  override_options: whole ? ['b_lto=true'] : [],
  install: true,
)
dust = declare_dependency(link_with: dust_lib, include_directories: include_directories('ext'))

install_headers('ext/dust.h')
# Not generate(dust_lib), which would make every user of the header install the development files of dust's libraries.
import('pkgconfig').generate(
  name: 'dust',
  description: 'SQLite extension that makes a program a member of a Raft cluster',
  libraries: ['-L${libdir}', '-ldust'],
)

bindir = get_option('prefix') / get_option('bindir')
libdir = get_option('prefix') / get_option('libdir')
bindir_to_libdir = run_command('realpath', '-m', '-s', '--relative-to', bindir, libdir, check: true).stdout().strip()

# The command and its libraries are linked here, because they have to be in one folder of the build with libdust.so.
# Once installed, the command looks for that relative to itself, so that the tree can be staged or moved, and then in
# the configured folder.
command_mark = '-Wl,--export-dynamic-symbol=dust_command_mark'
dust_command = executable('dust', dust_command_sources, loading_sources, ext_copies,
  include_directories: root,
  link_with: [dustchanges, dustdoctor, dustcommon, layers], # the last for what keys and marks look like
  link_args: command_mark,
  dependencies: [dust, sqlite3, libsodium, xxhash, seccomp_headers, libmnl, threads, cc.find_library('dl', required: false)],
  install_rpath: standalone ? '' : ':'.join('$ORIGIN', '$ORIGIN' / bindir_to_libdir, libdir),
  install: true,
)
if standalone
  # For the packages that cannot depend on the system's SQLite: all but the deb.
  executable('dust-with-sqlite',
    objects: dust_command.extract_all_objects(recursive: false),
    link_with: [dustchanges, dustdoctor, dustcommon, layers],
    link_args: [command_mark, '-Wl,--export-dynamic-symbol=sqlite3_*'], # for libdust-http.so and libdust-archive.so
    dependencies: [dust, cc.find_library('sqlite3', static: true), cc.find_library('m'), libsodium, xxhash, libmnl, threads],
    install_rpath: '$ORIGIN:$ORIGIN/../lib',
    install: true,
  )
endif
dust_run_lib = shared_library('dust-run', preload_sources,
  include_directories: root,
  c_args: small_frames,
  # Loaded with it and for all to see, so that a program whose own SQLite is loaded by a module uses this very copy.
  link_args: ['-Wl,--no-as-needed', '-lsqlite3', '-Wl,--as-needed'],
  dependencies: [sqlite3_headers, threads, cc.find_library('dl', required: false)],
  gnu_symbol_visibility: 'hidden',
  override_options: ['b_sanitize=none'],
  install: true,
)
dust_retry_lib = shared_library('dust-retry', retry_sources,
  include_directories: root,
  dependencies: cc.find_library('dl', required: false),
  gnu_symbol_visibility: 'hidden',
  override_options: ['b_sanitize=none'],
  install: true,
)
dust_data_lib = shared_library('dust-data', data_sources,
  include_directories: root,
  dependencies: [sqlite3_headers, threads, cc.find_library('dl', required: false)],
  gnu_symbol_visibility: 'hidden',
  override_options: ['b_sanitize=none'],
  install: true,
)
product = [dust_lib, dust_command, dust_run_lib, dust_retry_lib, dust_data_lib]
if http_found
  # The command gives it SQLite's functions.
  dust_http_lib = shared_module('dust-http', http_sources, 'ext/util/leaving.c',
    include_directories: root,
    link_with: [dustchanges, dustdoctor, dustcommon, layers], # the last for the names and labels of databases
    # Debian requires a soname in its library folder.
    link_args: ['-Wl,-soname,libdust-http.so', '-Wl,--exclude-libs,ALL'],
    dependencies: [http_dependencies, libsodium, sqlite3_headers, threads, cc.find_library('m')],
    gnu_symbol_visibility: 'hidden',
    install: true,
  )
  product += dust_http_lib
endif
if archive_found
  dust_archive_lib = shared_module('dust-archive', 'tools/dust/archive/module.c',
    include_directories: root,
    link_args: ['-Wl,-soname,libdust-archive.so', '-Wl,--exclude-libs,ALL'],
    link_with: [dustarchive, dustcommon, layers], # the last for the format of a log entry
    dependencies: [archive_dependencies, libsodium, xxhash, sqlite3_headers, threads],
    gnu_symbol_visibility: 'hidden',
    install: true,
  )
  product += dust_archive_lib
endif
alias_target('product', product)
configure_file(
  input: systemd_unit,
  output: 'dust@.service',
  configuration: {'bindir': bindir},
  install_dir: get_option('prefix') / 'lib' / 'systemd' / 'system',
)

if get_option('tests')
  subdir('tests')
endif

summary({
  'prefix': get_option('prefix'),
  'library': get_option('prefix') / get_option('libdir') / 'libdust.so',
  'header': get_option('prefix') / get_option('includedir') / 'dust.h',
}, section: 'Installed')
summary({
  'build type': get_option('buildtype'),
  'sanitizers': get_option('b_sanitize'),
  'http': http_found,
  'archive': archive_found,
  'tests': get_option('tests'),
  'bench': get_option('bench'),
}, section: 'Build')
summary({
  'sqlite3 (headers)': sqlite3.version(),
  'raft': raft.version(),
  'libuv': libuv.version(),
  'nanomsg': nanomsg.version(),
  'libsodium': libsodium.version(),
}, section: 'Libraries')
