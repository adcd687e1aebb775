# Lowest first, as in dev/lint/folders.txt.
subdir('common')
subdir('archive')
subdir('changes')
subdir('http')
subdir('files')
subdir('view')
subdir('run')
subdir('dust')
subdir('packaging')
if get_option('bench')
  subdir('dev/benchmark')
endif
