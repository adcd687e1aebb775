# `dust setup`, `invite`, `rehearse`, `pause` and `resume`.
setup_sources = files('address_checks.c', 'addresses.c', 'alert_file.c', 'side_units.c', 'client_path.c', 'child.c', 'dialog.c', 'going_back.c', 'inspection.c', 'installation.c', 'invitation.c',
  'invite.c', 'pause.c', 'planning.c', 'program_lock.c', 'rehearse.c', 'setup.c', 'starting.c', 'timeout.c', 'unit.c', 'unit_commands.c',
  'unit_findings.c', 'companion.c')
