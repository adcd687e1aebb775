# The command. libdust.so exports only its entry points, so the command has its own copy of five files of ext/.
tables = files('command_table.c', 'flag_table.c', '../../ext/member/option_table.c')
dust_command_sources = files_sources + run_sources + view_sources + webhook_sources + tables + files('../main.c',
  'archive_library.c', 'archive_readers.c', 'archive_settings.c', 'archiving.c', 'backup.c', 'behind_log.c', 'bench.c',
  'change.c', 'changes.c', 'checkpoint_status.c', 'cluster_keys.c', 'connect.c', 'copy.c', 'deadline.c', 'diff.c',
  'directory.c', 'doctor.c', 'drop.c', 'feeding.c', 'flags.c', 'help.c', 'host.c', 'host_log.c', 'http.c', 'import.c',
  'look.c', 'member_options.c', 'member_state.c', 'move_lock.c', 'output.c', 'own_stack.c', 'plan.c', 'port_keeper.c',
  'progress.c', 'query.c', 'ready.c', 'recovered.c', 'refetch.c', 'rename.c', 'restore_if_empty.c', 'restored.c', 'schema.c',
  'serve.c', 'shared_folders.c', 'stop.c', 'table_history.c', 'undo.c', 'undo_choice.c', 'undo_marks.c',
  'versions.c',
  '../../ext/member/misspelled.c', '../../ext/util/folder.c', '../../ext/util/leaving.c', '../../ext/util/rows.c',
)

# The man page and the completion get their flags from the tables. Programs with a sanitizer do not run everywhere.
if get_option('b_sanitize') == 'none'
  flag_documents = executable('flag-documents', 'flag_documents.c', tables,
    include_directories: root,
    link_with: layers,
    dependencies: [sqlite3_headers, libsodium, threads],
  )
  custom_target('man_page',
    input: configure_file(input: 'dust.1', output: 'dust.1.in', configuration: {'version': meson.project_version()}),
    output: 'dust.1',
    command: [flag_documents, 'man', '@INPUT@'],
    capture: true,
    install: true,
    install_dir: get_option('mandir') / 'man1',
    install_tag: 'man',
  )
  custom_target('bash_completion',
    output: 'dust',
    command: [flag_documents, 'bash'],
    capture: true,
    install: true,
    install_dir: get_option('datadir') / 'bash-completion' / 'completions',
  )
endif
