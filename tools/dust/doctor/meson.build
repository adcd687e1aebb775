# `dust doctor`.
doctor_sources = files(
  'doctor.c', 'empty_directories.c', 'examination.c',
)
