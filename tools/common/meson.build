# What the command and its modules share.
dustcommon = static_library('dustcommon',
  'complain.c', 'libraries.c', 'member_path.c', 'text.c', 'times.c', 'utf8.c',
  include_directories: root,
  dependencies: [sqlite3_headers, libsodium],
  gnu_symbol_visibility: 'hidden',
  pic: true,
)
