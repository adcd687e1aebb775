# `dust run`: libdust-run.so, which is loaded into the program, and the keeper, which is a part of the command.
preload_sources = files('keeper_client.c', 'preload.c', 'watch.c',
  '../../vfs/util/patterns.c', '../../vfs/util/typed.c')
keeper_sources = files('databases.c', 'keeper.c', 'preload_path.c')
