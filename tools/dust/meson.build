# Lowest first, as in tools/dev/lint/folders.txt.
subdir('common')
subdir('doctor/findings')
subdir('archive')
subdir('changes')
subdir('http')
subdir('run/database_file')
subdir('run/view')
subdir('run/preload')
subdir('run/files')
subdir('cli')
subdir('restore')
subdir('doctor')
subdir('host')
subdir('member')
subdir('run/pause')
subdir('run')
subdir('doctor/alert')
subdir('setup')

# The command. libdust.so exports only its entry points, so the command has its own copy of five files of ext/.
option_table = files('../../ext/member/option_table.c')
ext_copies = option_table + files('../../ext/member/misspelled.c', '../../ext/util/folder.c', '../../ext/util/leaving.c',
  '../../ext/util/rows.c')
dust_command_sources = files('main.c') + tables + cli_sources + restore_sources + changes_sources + webhook_sources
dust_command_sources += doctor_sources + alert_sources + host_sources + member_sources + setup_sources
dust_command_sources += run_sources + files_sources + view_sources + sync_sources + pause_sources
# The static command has tools/dust/static/ instead of these.
loading_sources = files('common/libraries.c', 'run/preloading.c', 'run/view/seccomp_library.c')

if static
  subdir('static')
endif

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
