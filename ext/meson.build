dustext_sources = files(
  'util/folder.c',
  'util/pragma.c',
  'util/rows.c',
  'util/sqlite_api.c',
  'util/target.c',

  'member/begin.c',
  'member/leave.c',
  'member/options.c',
  'member/permission.c',
  'member/recover.c',
  'member/registry.c',
  'member/resume.c',
  'member/tuning.c',

  'conn/adopt.c',
  'conn/conn.c',
  'conn/enroll.c',
  'conn/lookup.c',
  'conn/vfs_hooks.c',

  'sql/backup.c',
  'sql/call.c',
  'sql/functions.c',
  'sql/member_functions.c',
  'sql/tables.c',

  'init.c',
)
dustext = static_library('dustext', dustext_sources,
  include_directories: root,
  dependencies: [sqlite3_headers, raft, libsodium, threads],
  link_with: [dustraft, dustvfs],
  gnu_symbol_visibility: 'hidden',
  pic: true,
)
