# The subcommands that back up, restore and recover.
restore_sources = files(
  'archive_readers.c', 'archive_source.c', 'backup.c', 'backup_packs.c', 'backup_point.c', 'copy.c', 'known_archives.c',
  'one_file.c', 'pipes.c', 'placed_files.c', 'port_keeper.c', 'recover_in_place.c', 'recovered.c', 'restore_if_empty.c',
  'restored.c', 'saved_files.c', 'saved_owners.c', 'table_history.c', 'versions.c', 'waiting_member.c',
)
