# Continuous backup: `dust archive`, `history`, `verify`, and `restore` from a URL. Without its libraries, the rest of
# dust is built all the same.
archive_dependencies = [
  dependency('libcurl', version: '>=7.76', required: get_option('archive'), static: static),
  dependency('libzstd', required: get_option('archive'), static: static),
  dependency('nettle', required: get_option('archive'), static: static),
]
archive_found = true
foreach library : archive_dependencies
  archive_found = archive_found and library.found()
endforeach

# The parts that follow a member's log. They need neither library, and the change feed uses them too.
dustlog = static_library('dustlog',
  'util/buffer.c', 'format/point.c', 'core/ledger.c', 'upload/copy_start.c', 'upload/source.c',
  '../../../raft/identity/database_name.c', '../../../raft/storage/envelope.c',
  include_directories: root,
  dependencies: [libsodium, sqlite3_headers],
  gnu_symbol_visibility: 'hidden',
  pic: true,
)

archive_sources = files(
  'util/match.c', 'util/new_file.c',
  'aws/authorities.c',
  'aws/aws_config.c', 'aws/aws_endpoint.c', 'aws/aws_signature.c', 'aws/credential_cache.c', 'aws/credential_chain.c',
  'aws/credential_process.c', 'aws/credential_reply.c', 'aws/credential_services.c', 'aws/exchange.c', 'aws/http_client.c',
  'aws/http_relay.c', 'aws/s3_reply.c',
  'target/s3_request.c', 'target/s3_settings.c', 'target/target.c', 'target/target_directory.c', 'target/target_s3.c',
  'format/manifest.c', 'format/names.c', 'format/object.c',
  'core/ages.c', 'core/archive.c', 'core/catalog.c', 'core/fetcher.c', 'core/generations.c', 'core/inventory.c',
  'core/pieces.c', 'core/retention.c', 'core/succession.c', 'core/timeline.c', 'core/log_tail.c', 'core/walk.c',
  'core/log_check.c', 'upload/checker.c',
  'upload/appender.c', 'upload/archiver.c', 'upload/copier.c', 'upload/destination.c', 'upload/expiry.c',
  'upload/shipper.c', 'upload/snapshotter.c', 'upload/maintenance.c',
  'restore/copies.c', 'restore/history.c', 'restore/image.c', 'restore/locate.c', 'restore/name_history.c',
  'restore/recorded.c', 'restore/replay.c', 'restore/restore.c', 'restore/summary.c', 'restore/transaction.c',
  'restore/awaited.c', 'restore/verify.c',
)
if archive_found
  dustarchive = static_library('dustarchive', archive_sources,
    include_directories: root,
    link_with: dustlog,
    dependencies: [archive_dependencies, libsodium, sqlite3_headers, threads],
    gnu_symbol_visibility: 'hidden',
    pic: true,
  )
endif
