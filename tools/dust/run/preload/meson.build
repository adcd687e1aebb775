# The libraries that `dust run` preloads. Every file here runs inside the user's program: see README.md.
files_preload_sources = files(
  'helper_client.c', 'look_calls.c', '../database_file/names.c', 'open_calls.c', 'opened.c', 'owner_calls.c',
  '../database_file/pending.c', '../database_file/handover.c', '../database_file/late_arrivals.c', 'listing_calls.c',
  'program.c', 'read_calls.c', 'system_calls.c', '../database_file/watcher_socket.c', 'lock_calls.c', 'marked_opens.c',
  'directory_times.c',
  '../database_file/sqlite_opens.c', 'flush_calls.c', '../database_file/deferred_files.c',
  '../database_file/flush_request.c', '../database_file/mappings.c',
  '../../common/local_files.c', '../../../../raft/identity/database_name.c', '../../../../vfs/format/mark.c',
  '../../../../vfs/format/new_header.c', '../../../../vfs/store/head_facts.c', '../../../../vfs/util/acl.c',
  '../../../../vfs/util/file_rights.c', '../../../../vfs/paths/data_dir.c',
  '../../../../vfs/util/err.c', '../../../../vfs/util/fd.c', '../../../../vfs/paths/open_sign.c', '../../../../vfs/paths/data_scope.c',
  '../../../../vfs/paths/exclusions.c', '../../../../vfs/paths/path_kind.c', '../../../../vfs/paths/plain_notes.c',
  '../../../../vfs/paths/refusals.c', '../../../../vfs/util/off_stack.c', '../../../../vfs/paths/ownership.c', '../../../../vfs/util/path.c',
  '../../../../vfs/paths/patterns.c', '../../../../vfs/paths/placeholder.c', '../../../../vfs/util/tree.c', '../../../../vfs/util/typed.c',
  '../../../../vfs/util/wildcard.c',
)

# libdust-run.so
preload_sources = files_preload_sources + files(
  'child_environment.c', 'exec_calls.c', 'preload.c', 'watch.c', 'old_sqlite.c',
  'version_mark.c', 'write_calls.c', 'writes.c', 'name_calls.c', 'system_sqlite.c',
)

# libdust-retry.so
retry_sources = files_preload_sources + files('retry.c', 'shortcut.c')

# libdust-data.so
data_sources = retry_sources + files('system_sqlite.c', 'beside_view.c', 'deep_binding.c', 'version_mark.c',
  'child_environment.c', 'exec_calls.c')
