production:
  primary:
    adapter: sqlite3
    database: storage/primary.sqlite3
    migrations_paths: db/primary
    timeout: 5000
  queue:
    adapter: sqlite3
    database: storage/queue.sqlite3
    migrations_paths: db/queue
    timeout: 5000
  cache:
    adapter: sqlite3
    database: storage/cache.sqlite3
    migrations_paths: db/cache
    timeout: 5000
