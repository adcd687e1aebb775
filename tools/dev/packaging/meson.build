# The packages are built by tools/package. An installation from the source gets only the systemd unit from here.
systemd_unit = files('systemd/dust@.service.in')
