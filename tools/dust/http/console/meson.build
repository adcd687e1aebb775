# The web console's files, as a generated C source.
console_files = custom_target('console_files',
  input: files(
    'index.html', 'icon.svg',
    'base.css', 'controls.css', 'views.css',
    'api.js', 'archives.js', 'backup.js', 'change_rows.js', 'changes.js', 'chart.js', 'counts.js', 'csv.js',
    'databases.js', 'dom.js', 'draft.js', 'editor.js', 'feed.js', 'format.js', 'grid.js', 'health.js', 'history.js',
    'log.js', 'main.js', 'members.js', 'outcomes.js', 'overview.js', 'results.js', 'schema.js', 'sql.js', 'status.js',
    'text.js', 'theme.js', 'user.js',
  ),
  output: 'console_files.c',
  command: [find_program('embed.sh'), '@INPUT@'],
  capture: true,
)
