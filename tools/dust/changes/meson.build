# Row changes: the decoder and the feed. The command and the HTTP server use them.
dustchanges = static_library('dustchanges',
  'rows/btree.c', 'rows/columns.c', 'rows/decoder.c', 'rows/files.c', 'rows/marks.c', 'rows/memory_parents.c',
  'rows/record.c', 'rows/schema.c', 'rows/sorter.c', 'rows/structure.c', 'rows/subtrees.c', 'rows/table.c', 'rows/table_diff.c',
  'rows/tree_walk.c', 'rows/value.c', 'rows/virtual_table.c',
  'format/change_json.c', 'format/cursor.c',
  'feed/blocks.c', 'feed/catch_up.c', 'feed/events.c', 'feed/feed.c', 'feed/feed_status.c', 'feed/follower.c', 'feed/reader.c', 'feed/render.c',
  'feed/backed_vfs.c', 'feed/beginning.c', 'feed/filter_check.c', 'feed/shadow.c', 'feed/state.c', 'feed/store.c',
  'diff/changeset.c', 'diff/full_text.c', 'diff/listing.c', 'diff/objects.c', 'diff/script.c', 'diff/script_text.c',
  'diff/value_text.c', 'diff/virtual.c',
  'undo/attempt.c', 'undo/row_layout.c', 'undo/staging.c', 'undo/undo.c', 'undo/undo_rows.c', 'undo/undo_script.c',
  'undo/violations.c',
  include_directories: root,
  link_with: [dustlog, dustcommon, layers],
  dependencies: [libsodium, sqlite3_headers, raft.partial_dependency(includes: true), threads],
  gnu_symbol_visibility: 'hidden',
  pic: true,
)

# The webhook is a part of the command, because only that can take a named lock.
webhook_sources = files('webhook/batch.c', 'webhook/body.c', 'webhook/election.c', 'webhook/notices.c', 'webhook/parts.c',
  'webhook/size_limit.c', 'webhook/watch.c', 'webhook/webhook.c')

# `dust changes`, `diff` and `undo`.
changes_sources = files(
  'changes.c', 'diff.c', 'undo.c', 'undo_choice.c', 'undo_marks.c',
)
