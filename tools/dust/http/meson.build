# The HTTP server of `dust serve --http`. Without its libraries, the rest of dust is built all the same.
http_dependencies = [
  dependency('libmicrohttpd', version: '>=0.9.75', required: get_option('http'), static: static),
  dependency('gnutls', required: get_option('http'), static: static),
  dependency('json-c', version: '>=0.15', required: get_option('http'), static: static),
  dependency('zlib', required: get_option('http'), static: static),
]
http_found = true
foreach library : http_dependencies
  http_found = http_found and library.found()
endforeach

http_sources = files(
  'util/dates.c', 'util/duration.c', 'util/endpoint.c', 'util/fdvfs.c', 'util/json_input.c', 'util/keywords.c',
  'util/local_user.c', 'util/output.c', 'util/socket_owner.c', 'util/spool.c', 'util/stats.c', 'util/watchdog.c',
  'core/access.c', 'core/gzip.c', 'core/params.c', 'core/reply.c', 'core/request.c', 'core/http_database.c', 'core/server.c',
  'core/client.c', 'core/textfile.c', 'core/users.c',
  'sql/body.c', 'sql/functions.c', 'sql/member.c', 'sql/parsing.c', 'sql/patience.c', 'sql/results.c', 'sql/rows.c', 'sql/sandbox.c',
  'sql/change_counts.c', 'sql/script.c', 'sql/session.c',
  'data/combine.c', 'data/data.c', 'data/once.c', 'data/pragmas.c', 'data/queue.c', 'data/reader.c', 'data/writer.c',
  'backup/backup.c', 'backup/backup_file.c', 'backup/backup_read.c', 'backup/backup_sql.c',
  'backup/load.c', 'backup/load_file.c', 'backup/load_sql.c', 'backup/load_text.c',
  'backup/load_warnings.c',
  'cluster/cluster.c', 'cluster/cluster_change.c', 'cluster/cluster_view.c', 'cluster/metrics.c', 'cluster/status.c',
  'cluster/view_findings.c',
  'databases/databases.c', 'databases/lookup.c', 'databases/database_pool.c',
  'libsql/answer.c', 'libsql/baton.c', 'libsql/dialect.c', 'libsql/execution.c', 'libsql/failure.c', 'libsql/held.c',
  'libsql/libsql.c', 'libsql/pipeline.c', 'libsql/relay.c', 'libsql/runner.c', 'libsql/stream.c',
  'changes/changes.c', 'changes/event_stream.c',
  'console/console.c',
  'certificate.c', 'exchange.c', 'listener.c', 'module.c', 'routes.c',
)

subdir('console')
http_sources += console_files
