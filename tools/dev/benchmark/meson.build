# The programs that tools/bench measures with. The client of etcd is built where libnghttp2-dev is installed.
#
# tools/bench installs that package after the folder may have been configured. So look for it only with dependency():
# meson repeats a failed search of that kind on --reconfigure, but keeps the result of a compiler check for good.
worker = files('worker.c', 'wire.c')

bench_programs = [
  executable('bench-script', files('script.c'), dependencies: [sqlite3, threads]),
  executable('bench-relay', files('relay.c')),
  executable('bench-http', worker, files('http.c'), include_directories: root, dependencies: threads),
]

nghttp2 = dependency('libnghttp2', required: false)
if nghttp2.found()
  bench_programs += executable('bench-etcd', worker, files('etcd.c', 'grpc.c'),
    include_directories: root, dependencies: [nghttp2, threads])
endif

alias_target('bench-programs', bench_programs)
