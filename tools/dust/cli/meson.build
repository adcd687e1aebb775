# What all subcommands use: flags, help, output, and opening a member.
tables = files('command_table.c', 'completion.c', 'flag_table.c')
cli_sources = files(
  'archive_library.c', 'archive_settings.c', 'behind_log.c', 'checkpoint_status.c', 'companion.c', 'config_file.c', 'config_flags.c',
  'connect.c', 'database_path.c', 'deadline.c', 'destination.c', 'directory.c', 'flags.c', 'greeting.c', 'help.c',
  'loose_copy.c', 'member_id.c', 'member_options.c', 'only_database.c', 'output.c', 'own_stack.c', 'pasted.c',
  'progress.c', 'query.c', 'ready.c', 'schema.c', 'short_command.c', 'stop.c', 'stream_names.c', 'temporary.c',
  'unfinished.c',
)
