# A pause of `dust run --data`.
pause_sources = files('collect.c', 'comparison.c', 'hand_out.c', 'lost_state.c', 'paused_directory.c', 'resume_request.c',
  'left_databases.c', 'paused_commands.c', 'state_watch.c',
  'copied_log.c', 'found_copy.c', 'other_voters.c', 'record_keeper.c', 'reopen.c', 'room.c')
