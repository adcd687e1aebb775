# The command. libdust.so exports only its entry points, so the command has its own copy of five files of ext/.
option_table = files('../../ext/member/option_table.c')
ext_copies = option_table + files('../../ext/member/misspelled.c', '../../ext/util/folder.c', '../../ext/util/leaving.c',
  '../../ext/util/rows.c')
tables = files('cli/command_table.c', 'cli/completion.c', 'cli/flag_table.c')
dust_command_sources = backup_sources + files_sources + pause_sources + run_sources + setup_sources + sync_sources + view_sources
dust_command_sources += alert_sources + webhook_sources + tables + files(
  'main.c', 'member/adopt.c', 'host/archive_history.c', 'cli/archive_library.c', 'cli/archive_settings.c', 'host/archiving.c',
  'member/before_leave.c', 'cli/behind_log.c', 'member/bench.c', 'member/change.c', 'changes/changes.c', 'cli/checkpoint_status.c', 'host/cluster_keys.c',
  'host/command_line.c', 'cli/config_file.c', 'cli/config_flags.c', 'cli/connect.c', 'restore/copy.c', 'cli/database_path.c', 'cli/deadline.c',
  'cli/destination.c', 'cli/directory.c', 'doctor/doctor.c', 'member/drop.c', 'doctor/empty_directories.c', 'doctor/examination.c', 'host/feeding.c', 'member/files.c', 'cli/flags.c',
  'cli/greeting.c', 'cli/help.c', 'host/host.c', 'host/host_log.c', 'host/http.c', 'host/import.c', 'restore/known_archives.c', 'member/look.c', 'cli/loose_copy.c', 'cli/member_id.c',
  'cli/member_options.c', 'host/member_state.c', 'member/move_lock.c', 'cli/only_database.c', 'cli/output.c', 'cli/own_stack.c', 'host/own_start.c',
  'cli/pasted.c', 'restore/pipes.c', 'restore/placed_files.c',
  'host/plan.c', 'restore/port_keeper.c', 'host/probe.c', 'cli/progress.c', 'host/promotion.c', 'cli/query.c', 'cli/ready.c', 'restore/recovered.c', 'member/refetch.c',
  'member/rename.c', 'restore/restore_if_empty.c', 'restore/restored.c', 'restore/saved_files.c', 'restore/saved_owners.c', 'cli/schema.c', 'host/serve.c',
  'host/service_manager.c', 'host/shared_folders.c', 'cli/short_command.c', 'member/sql.c', 'member/sql_input.c', 'member/sql_intent.c', 'cli/stop.c',
  'cli/stream_names.c', 'cli/temporary.c', 'cli/unfinished.c',
)
# The static command has tools/dust/static/ instead of these.
loading_sources = files('common/libraries.c', 'run/preloading.c', 'run/view/seccomp_library.c')

# The man page and the completion get their flags from the tables. Programs with a sanitizer do not run everywhere, and
# the static command comes without documents.
if get_option('b_sanitize') == 'none' and not static
  flag_documents = executable('flag-documents', 'cli/flag_documents.c', tables, option_table,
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
