# A program's calls on a database's file: the part in the command. ../preload/ shares some of these files.
files_sources = files(
  'cluster.c', 'content.c', 'directories.c', 'helper.c', 'late_arrivals.c', 'names.c', 'operations.c',
  'handover.c', 'overwrite.c', 'pending.c', 'settle.c', 'sqlite_opens.c', 'staging.c', 'watcher_socket.c',
  'deferred_files.c', 'flush_request.c', 'mappings.c', 'rename_intent.c', 'snapshot.c',
)
