# `dust run`: libdust-run.so, which is loaded into the program, and the processes beside it, which are
# parts of the command.
preload_sources = files('hide.c', 'keeper_client.c', 'keeper_stop.c', 'preload.c', 'user_change.c', 'watch.c',
  '../common/unused.c', '../../vfs/util/path.c', '../../vfs/util/patterns.c', '../../vfs/util/typed.c',
  '../../vfs/util/wildcard.c')
keeper_sources = files('databases.c', 'guardian.c', 'holding.c', 'keeper.c', 'keeper_stop.c',
  'own_sqlite.c', 'preload_path.c', 'shared_member.c')
