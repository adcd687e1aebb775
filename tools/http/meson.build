# The HTTP server of `dust serve --http`. Without its libraries, the rest of dust is built all the same.
http_dependencies = [
  dependency('libmicrohttpd', version: '>=0.9.75', required: get_option('http')),
  dependency('gnutls', required: get_option('http')),
  dependency('json-c', version: '>=0.15', required: get_option('http')),
  dependency('zlib', required: get_option('http')),
]
http_found = true
foreach library : http_dependencies
  http_found = http_found and library.found()
endforeach

http_sources = files(
  'access.c',
  'backup.c',
  'backup_file.c',
  'backup_literal.c',
  'backup_read.c',
  'backup_sql.c',
  'body.c',
  'cluster.c',
  'cluster_change.c',
  'cluster_view.c',
  'console.c',
  'combine.c',
  'data.c',
  'dates.c',
  'duration.c',
  'endpoint.c',
  'exchange.c',
  'fdvfs.c',
  'gzip.c',
  'json_input.c',
  'keywords.c',
  'listener.c',
  'load.c',
  'load_file.c',
  'load_reader.c',
  'load_sql.c',
  'load_unistr.c',
  'member.c',
  'metrics.c',
  'module.c',
  'output.c',
  'params.c',
  'patience.c',
  'queue.c',
  'reader.c',
  'reply.c',
  'request.c',
  'results.c',
  'routes.c',
  'rows.c',
  'sandbox.c',
  'script.c',
  'server.c',
  'session.c',
  'spool.c',
  'stats.c',
  'status.c',
  'textfile.c',
  'users.c',
  'utf8.c',
  'watchdog.c',
  'writer.c',
)

subdir('console')
http_sources += console_files
