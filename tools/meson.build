# Lowest first, as in dev/lint/folders.txt.
subdir('common')
subdir('doctor')
subdir('archive')
subdir('changes')
subdir('http')
subdir('database_file')
subdir('view')
subdir('preload')
subdir('file_replication')
subdir('backup')
subdir('pause')
subdir('run')
subdir('alert')
subdir('setup')
subdir('dust')
if static
  subdir('static')
endif
subdir('packaging')
if get_option('bench') and not static
  subdir('dev/benchmark')
endif
