# Keeps a member running, with its services, for `dust serve` and `dust run`.
host_sources = files(
  'archive_history.c', 'archiving.c', 'cluster_keys.c', 'command_line.c', 'feeding.c', 'host.c', 'host_log.c', 'http.c',
  'import.c', 'member_state.c', 'own_start.c', 'plan.c', 'probe.c', 'promotion.c', 'serve.c', 'service_manager.c',
  'shared_folders.c',
)
