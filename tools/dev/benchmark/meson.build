# The programs that tools/bench measures with.
alias_target('bench-programs', [
  executable('bench-script', files('script.c'), include_directories: root, dependencies: [sqlite3, threads]),
  executable('bench-relay', files('relay.c'), include_directories: root),
  shared_library('bench-slow-flush', files('slow_flush.c'), link_args: ['-ldl'], override_options: ['b_sanitize=none']),
])
