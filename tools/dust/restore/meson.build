# The subcommands that back up, restore, recover and undo. They are a part of the command.
backup_sources = files(
  'archive_readers.c', 'archive_source.c', 'backup.c', 'backup_packs.c', 'backup_point.c', '../changes/diff.c', 'one_file.c',
  'recover_in_place.c', 'table_history.c', '../changes/undo.c', '../changes/undo_choice.c', '../changes/undo_marks.c',
  'versions.c', 'waiting_member.c',
)
