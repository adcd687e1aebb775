# What the command and its modules share.
dustcommon = static_library('dustcommon',
  'complain.c', 'container_layer.c', 'dropped_copies.c', 'file_uri.c', 'first_database.c', 'former_content.c',
  'identity.c', 'importable.c', 'json.c', 'json_log.c', 'literal.c', 'local_files.c', 'member_file.c',
  'member_path.c', 'open_files.c', 'other_format.c', 'outside_record.c', 'pause_record.c', 'processes.c',
  'progress_line.c', 'put_back.c', 'relative_path.c',
  'shell_word.c', 'soundness.c', 'sql_dump.c', 'sql_reader.c', 'sync_status.c', 'text.c', 'times.c', 'unistr.c',
  'unnamed_file.c', 'utf8.c',
  static ? [] : '../../../ext/sql/lock_claim.c', # the static command has all of ext/
  include_directories: root,
  dependencies: [sqlite3_headers, raft.partial_dependency(includes: true), libsodium],
  gnu_symbol_visibility: 'hidden',
  pic: true,
)
