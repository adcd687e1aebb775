# What tools/bench measures with: a worker for each system. The others are measured where their libraries are installed
# (Debian: libnghttp2-dev for etcd, libdqlite-dev, and libhttp-parser-dev for dust over HTTP).
worker = files('benchmark/worker.c')

executable('bench-sqlite', worker, files('benchmark/sqlite.c'), dependencies: [sqlite3, threads])
executable('bench-script', files('benchmark/script.c'), dependencies: [sqlite3, threads])
executable('bench-relay', files('benchmark/relay.c'))
executable('bench-floor', worker, files('benchmark/floor.c'), dependencies: [nanomsg, threads])
shared_library('slower', files('benchmark/slower.c'), dependencies: cc.find_library('dl', required: false))

nghttp2 = dependency('libnghttp2', required: false)
if nghttp2.found()
  executable('bench-etcd', worker, files('benchmark/etcd.c', 'benchmark/grpc.c', 'benchmark/wire.c'),
    dependencies: [nghttp2, threads])
endif

dqlite = dependency('dqlite', required: false)
if dqlite.found()
  executable('bench-dqlite', worker, files('benchmark/dqlite.c', 'benchmark/dqlite_client.c', 'benchmark/wire.c'),
    dependencies: [sqlite3.partial_dependency(compile_args: true, includes: true), threads])
  executable('dqlite-node', files('benchmark/dqlite_node.c'), dependencies: dqlite)
endif

http_parser = cc.find_library('http_parser', has_headers: 'http_parser.h', required: false)
if http_parser.found()
  executable('bench-http', worker, files('benchmark/http.c', 'benchmark/wire.c'),
    include_directories: root, dependencies: [http_parser, threads])
endif
