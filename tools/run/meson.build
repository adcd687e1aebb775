# `dust run`: libdust-run.so, which is loaded into the program, and the subcommand with its processes.
preload_sources = files('monitor_client.c', 'preload.c', 'user_change.c', 'watch.c', 'write_calls.c', 'writes.c',
  '../common/local_files.c', '../../vfs/util/acl.c', '../../vfs/util/data_dir.c', '../../vfs/util/err.c',
  '../../vfs/util/fd.c', '../../vfs/util/off_stack.c', '../../vfs/util/ownership.c', '../../vfs/util/path.c',
  '../../vfs/util/patterns.c', '../../vfs/util/placeholder.c', '../../vfs/util/typed.c',
  '../../vfs/util/wildcard.c')
run_sources = files('foreground.c', 'health_check.c', 'host_process.c', 'hosting.c', 'launch_plan.c', 'launcher.c',
  'monitor.c', 'own_sqlite.c', 'processes.c', 'program.c', 'run.c', 'run_loop.c', 'signals.c', 'stop_signals.c',
  'supervision.c')
