# The command. libdust.so exports only its entry points, so the command has its own copy of five files of ext/.
option_table = files('../../ext/member/option_table.c')
ext_copies = option_table + files('../../ext/member/misspelled.c', '../../ext/util/folder.c', '../../ext/util/leaving.c',
  '../../ext/util/rows.c')
tables = files('command_table.c', 'completion.c', 'flag_table.c')
dust_command_sources = backup_sources + files_sources + pause_sources + run_sources + setup_sources + sync_sources + view_sources
dust_command_sources += alert_sources + webhook_sources + tables + files(
  '../main.c', 'adopt.c', 'archive_history.c', 'archive_library.c', 'archive_settings.c', 'archiving.c',
  'before_leave.c', 'behind_log.c', 'bench.c', 'change.c', 'changes.c', 'checkpoint_status.c', 'cluster_keys.c',
  'command_line.c', 'config_file.c', 'config_flags.c', 'connect.c', 'copy.c', 'database_path.c', 'deadline.c',
  'destination.c', 'directory.c', 'doctor.c', 'drop.c', 'empty_directories.c', 'examination.c', 'feeding.c', 'files.c', 'flags.c',
  'greeting.c', 'help.c', 'host.c', 'host_log.c', 'http.c', 'import.c', 'known_archives.c', 'look.c', 'loose_copy.c', 'member_id.c',
  'member_options.c', 'member_state.c', 'move_lock.c', 'only_database.c', 'output.c', 'own_stack.c', 'own_start.c',
  'pasted.c', 'pipes.c', 'placed_files.c',
  'plan.c', 'port_keeper.c', 'probe.c', 'progress.c', 'promotion.c', 'query.c', 'ready.c', 'recovered.c', 'refetch.c',
  'rename.c', 'restore_if_empty.c', 'restored.c', 'saved_files.c', 'saved_owners.c', 'schema.c', 'serve.c',
  'service_manager.c', 'shared_folders.c', 'short_command.c', 'sql.c', 'sql_input.c', 'sql_intent.c', 'stop.c',
  'stream_names.c', 'temporary.c', 'unfinished.c',
)
# The static command has tools/static/ instead of these.
loading_sources = files('../common/libraries.c', '../run/preloading.c', '../view/seccomp_library.c')

# The man page and the completion get their flags from the tables. Programs with a sanitizer do not run everywhere, and
# the static command comes without documents.
if get_option('b_sanitize') == 'none' and not static
  flag_documents = executable('flag-documents', 'flag_documents.c', tables, option_table,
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
  # For each shell, the name of its script and the folder in which it looks for that.
  completions = {
    'bash': ['dust', 'bash-completion/completions'],
    'zsh': ['_dust', 'zsh/site-functions'],
    'fish': ['dust.fish', 'fish/vendor_completions.d'],
  }
  foreach shell, place : completions
    custom_target(shell + '_completion',
      output: place[0],
      command: [flag_documents, 'completion', shell],
      capture: true,
      install: true,
      install_dir: get_option('datadir') / place[1],
    )
  endforeach
endif
