# What tools/bench measures with: a worker for each system. The others are measured where their libraries are installed
# (Debian: libnghttp2-dev for etcd, libdqlite-dev, and libhttp-parser-dev for dust over HTTP).
worker = files('worker.c')

executable('bench-sqlite', worker, files('sqlite.c'),
  include_directories: root, dependencies: [sqlite3, threads])
executable('bench-script', files('script.c'), dependencies: [sqlite3, threads])
executable('bench-relay', files('relay.c'))
executable('bench-floor', worker, files('floor.c'),
  include_directories: root, dependencies: [nanomsg, threads])
shared_library('slower', files('slower.c'), dependencies: cc.find_library('dl', required: false))

nghttp2 = dependency('libnghttp2', required: false)
if nghttp2.found()
  executable('bench-etcd', worker, files('etcd.c', 'grpc.c', 'wire.c'),
    include_directories: root, dependencies: [nghttp2, threads])
endif

dqlite = dependency('dqlite', required: false)
if dqlite.found()
  executable('bench-dqlite', worker, files('dqlite.c', 'dqlite_client.c', 'wire.c'),
    include_directories: root, dependencies: [sqlite3.partial_dependency(compile_args: true, includes: true), threads])
  executable('dqlite-node', files('dqlite_node.c'), dependencies: dqlite)
endif

http_parser = cc.find_library('http_parser', has_headers: 'http_parser.h', required: false)
if http_parser.found()
  executable('bench-http', worker, files('http.c', 'wire.c'),
    include_directories: root, dependencies: [http_parser, threads])
endif
