# `dust run`: the subcommand with its processes.
run_sources = files('catch_up.c', 'data_directory.c', 'former_expiry.c', 'file_settings.c', 'foreground.c', 'health_check.c',
  'hosting.c', 'launch_plan.c', 'launcher.c',
  'other_programs.c', 'own_sqlite.c', 'program.c', 'run.c', 'run_loop.c', 'signals.c', 'outsiders.c', 'as_root.c',
  'stop_signals.c', 'supervision.c', 'init_hint.c', 'unseen_writes.c', 'reload_watch.c',
  'data_record.c', 'exec.c', 'lending.c', 'program_view.c', 'pausing.c', 'run_proof.c', 'run_record.c', 'status_line.c',
  'file_digest.c', 'fingerprints.c', 'named_files.c',
  'user.c', 'address.c', 'address_loan.c', 'floating_ip.c', 'neighbours.c')
