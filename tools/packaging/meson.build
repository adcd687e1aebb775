# The packages are built by tools/package. An installation from the source gets only the systemd unit from here.
configure_file(
  input: 'systemd/dust@.service.in',
  output: 'dust@.service',
  configuration: {'bindir': bindir},
  install_dir: get_option('prefix') / 'lib' / 'systemd' / 'system',
)
