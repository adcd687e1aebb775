# The subcommands that look at a member or change it.
member_sources = files(
  'adopt.c', 'before_leave.c', 'bench.c', 'change.c', 'drop.c', 'files.c', 'look.c', 'move_lock.c', 'refetch.c',
  'rename.c', 'sql.c', 'sql_input.c', 'sql_intent.c',
)
