subdir('dust')
subdir('dev/packaging')
if get_option('bench') and not static
  subdir('dev/benchmark')
endif
