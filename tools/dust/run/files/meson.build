# `dust run --files`. It is a part of the command. The first list needs no member, so the unit tests have it too.
sync_decision_sources = files(
  'agreement.c', 'block_hashes.c', 'capture.c', 'chunks.c', 'crash_remains.c', 'cut.c', 'database_status.c', 'databases.c',
  'deferral.c', 'entry.c', 'file_uses.c', 'follow.c', 'former_files.c', 'kept_edits.c', 'large_files.c',
  'manifest.c', 'overwrites.c', 'packs.c', 'paths.c', 'query_plan.c', 'reading.c', 'requests.c', 'same_disk.c', 'set_aside.c', 'settings.c',
  'skipped.c', 'sql.c', 'store.c', 'stored_rights.c', 'unseen_commits.c', 'watcher.c', 'write_out.c',
)
sync_sources = sync_decision_sources + files(
  'blind_spots.c', 'compaction.c', 'creation.c', 'deletions.c', 'excluded_path.c', 'export.c', 'flush.c', 'holder.c', 'last_write_out.c',
  'overlap.c', 'reporting.c', 'sync.c', 'saved_path.c', 'superseded.c', 'waiters.c',
)
