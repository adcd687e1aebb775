# Continuous backup: `dust archive`, `history`, `verify`, and `restore` from a URL. Without libcurl and zstd, the rest of
# dust is built all the same.
archive_dependencies = [
  dependency('libcurl', version: '>=7.76', required: get_option('archive')),
  dependency('libzstd', required: get_option('archive')),
]
archive_found = archive_dependencies[0].found() and archive_dependencies[1].found()

archive_sources = files(
  'archive.c',
  'archiver.c',
  'aws_config.c',
  'aws_endpoint.c',
  'aws_signature.c',
  'buffer.c',
  'catalog.c',
  'credential_cache.c',
  'credential_chain.c',
  'credential_process.c',
  'credential_reply.c',
  'credential_services.c',
  'destination.c',
  'exchange.c',
  'expiry.c',
  'fetcher.c',
  'generations.c',
  'history.c',
  'image.c',
  'locate.c',
  'match.c',
  'md5.c',
  'names.c',
  'new_file.c',
  'object.c',
  'pieces.c',
  'point.c',
  'restore.c',
  's3_reply.c',
  's3_request.c',
  's3_settings.c',
  'shipper.c',
  'snapshotter.c',
  'source.c',
  'target.c',
  'target_directory.c',
  'target_s3.c',
  'tip.c',
  'verify.c',
  'walk.c',
)
if archive_found
  dustarchive = static_library('dustarchive', archive_sources,
    include_directories: root,
    dependencies: [archive_dependencies, libsodium, sqlite3_headers, threads],
    gnu_symbol_visibility: 'hidden',
    pic: true,
  )
endif
