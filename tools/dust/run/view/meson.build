# The view of `dust run`. It is a part of the command, and loads libseccomp when it is used.
seccomp = dependency('libseccomp', version: '>=2.5', static: static)
seccomp_headers = seccomp.partial_dependency(compile_args: true, includes: true)
view_sources = files(
  'block_set.c', 'caller.c', 'lockers.c', 'reads.c', 'copy.c', 'descriptors.c', 'fail_closed.c', 'file_calls.c', 'filter.c',
  'descriptor_passing.c', 'listing.c', 'member_checkpoint.c', 'name_calls.c',
  'pager_probe.c', 'path_calls.c', 'real_file.c', 'rights.c', 'rollback_mode.c', 'server.c',
  'view_table.c', 'transactions.c', 'uri_parameters.c', 'versions.c', 'view.c', 'wal_index.c', 'wal_mode.c', 'wal_updates.c',
  'attached.c', 'early_lock.c', 'stuck.c', 'links.c', 'lost_rights.c', 'readers.c', 'super_journal.c', 'writers.c', 'written.c',
  'data_opens.c', 'flushes.c', 'proxy_write.c',
)
