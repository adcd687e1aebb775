# The command. libdust.so exports only its entry points, so the command has its own copy of four files of ext/.
dust_command_sources = keeper_sources + files(
  'archive_flags.c', 'archive_library.c', 'archive_readers.c', 'archiving.c', 'bench.c', 'change.c',
  'checkpoint_status.c', 'connect.c', 'copy.c', 'deadline.c', 'flags.c', 'holder.c', 'http.c', 'http_flags.c', 'look.c',
  'main.c', 'output.c', 'placeholder.c', 'progress.c', 'query.c', 'ready.c', 'refetch.c', 'restore_if_empty.c', 'run.c',
  'run_archive.c', 'schema.c', 'serve.c', 'stop.c',
  '../../ext/member/misspelled.c', '../../ext/member/option_table.c', '../../ext/util/folder.c',
  '../../ext/util/rows.c',
)

install_man(configure_file(
  input: 'dust.1',
  output: 'dust.1',
  configuration: {'version': meson.project_version()},
))
