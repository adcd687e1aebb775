# `dust run --files`. It is a part of the command.
sync_sources = files(
  'agreement.c', 'capture.c', 'cut.c', 'entry.c', 'export.c', 'flush.c', 'follow.c', 'holder.c', 'large_files.c', 'manifest.c',
  'paths.c', 'reporting.c', 'settings.c', 'sql.c', 'store.c', 'sync.c', 'waiters.c', 'watcher.c', 'write_out.c',
  'last_write_out.c',
)
