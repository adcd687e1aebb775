# The decisions of the code in tools/, without processes, sockets or real clocks. Each is test_NAME.c.
fake_clock = declare_dependency(sources: files('fake_clock.c'), link_args: '-Wl,--wrap=clock_gettime')

tools_unit = {
  'block_set': {'sources': ['run/view/block_set.c']},
  'literal': {'sources': ['common/literal.c', 'common/utf8.c'], 'dependencies': [sqlite3, cc.find_library('m')]},
  'own_sqlite': {'sources': ['run/own_sqlite.c']},
  'query_plan': {'sources': ['run/files/query_plan.c'], 'dependencies': [sqlite3]},
  'schema_objects': {
    'sources': ['changes/diff/objects.c'],
    'libraries': [dustchanges],
    'dependencies': [declare_dependency(link_args: '-Wl,--wrap=sqlite3_stricmp'), sqlite3, libsodium, threads],
  },
  'times': {'sources': ['common/times.c'], 'libraries': [dustvfs]},
  'webhook_requests': {
    'sources': ['changes/webhook/body.c', 'changes/webhook/parts.c', 'changes/webhook/size_limit.c'],
    'libraries': [dustlog, dustcommon, dustvfs],
    'dependencies': [fake_clock, sqlite3, libsodium, threads],
  },
}
sync_unit = declare_dependency(
  link_with: static_library('sync_unit', 'sync_machine.c', sync_decision_sources, files('../../../tools/dust/run/database_file/names.c',
      '../../../tools/dust/run/database_file/mappings.c', '../../../tools/dust/run/database_file/flush_request.c', '../../../raft/identity/database_name.c',
      '../../../ext/util/folder.c', '../../../raft/util/smallfile.c'),
    include_directories: root,
    dependencies: [cmocka, sqlite3, libsodium, xxhash, threads],
  ),
  dependencies: [sqlite3, libsodium, xxhash, threads],
)
foreach name : ['sync_agreement', 'sync_chunks', 'sync_cut', 'sync_rules', 'sync_write_out']
  tools_unit += {name: {'libraries': [dustcommon, dustvfs], 'dependencies': [sync_unit]}}
endforeach
tools_unit += {'former_content': {
  'sources': ['run/former_expiry.c'],
  'libraries': [dustcommon, dustvfs],
  'dependencies': [sync_unit],
}}
foreach name : archive_found ? ['ages', 'expiry'] : []
  tools_unit += {name: {
    'libraries': [dustarchive, dustcommon, dustvfs],
    'dependencies': [fake_clock, archive_dependencies, sqlite3, libsodium, threads],
  }}
endforeach

foreach name, needs : tools_unit
  tools_unit_sources = ['test_' + name + '.c']
  foreach source : needs.get('sources', [])
    tools_unit_sources += '../../../tools/dust' / source
  endforeach
  test(name,
    executable('test_' + name, tools_unit_sources,
      include_directories: root,
      link_with: needs.get('libraries', []),
      dependencies: [cmocka, needs.get('dependencies', [])],
    ),
    suite: 'unit',
    timeout: 300,
  )
endforeach
