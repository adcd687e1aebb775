# `meson test` runs the suites unit (cmocka), fuzz (decoders) and sim (libraft, and whole members, in a simulated bad world).
# The Python suites need the packages and downloads of tools/check, so only their programs are built here.
cmocka = dependency('cmocka')

# A test is a whole program, so a sanitizer's reports go to its output, and leaks count.
add_test_setup('default', is_default: true, env: {
  'CMOCKA_MESSAGE_OUTPUT': 'TAP',
  'ASAN_OPTIONS': 'exitcode=66',
  'UBSAN_OPTIONS': 'print_stacktrace=1:halt_on_error=1:exitcode=66',
  'LSAN_OPTIONS': 'suppressions=' + meson.current_source_dir() / 'lsan.supp',
  'TSAN_OPTIONS': 'exitcode=66:second_deadlock_stack=1:history_size=4:suppressions=' + meson.current_source_dir() / 'tsan.supp',
  'MALLOC_PERTURB_': '0', # meson then leaves malloc alone, which the simulation relies on for its speed and its traces
})

# Each is unit/LAYER/test_NAME.c. Those in unit_wrapped replace some functions at link time.
unit = {
  'vfs': [
    'checkpoint', 'commit', 'database', 'delta', 'entry', 'file', 'hostlock', 'intake', 'lobby', 'locals', 'mark',
    'memjournal', 'metrics', 'pace', 'pagecache', 'path_kind', 'patterns', 'report', 'scratch', 'sqltext', 'store', 'sums', 'turn', 'txn',
    'wakeup', 'wildcard', 'checkpoint_reads',
  ],
  'raft': [
    'batch', 'bell', 'channel', 'descriptor', 'fetch', 'grant', 'group', 'guard_status', 'heads', 'key', 'log',
    'log_damage', 'member', 'messages', 'peer', 'promise', 'read', 'roster', 'row', 'send', 'snapshot', 'span', 'spill', 'starts',
    'submit', 'termfile', 'watch', 'wire', 'work',
    'addresses', 'archivers', 'early_commit', 'holder', 'lock_progress', 'log_reader', 'placement', 'reports', 'slow_disk',
    'storage',
  ],
  'ext': [
    'adopt', 'call', 'target',
  ],
}
allocations = '-Wl,--wrap=malloc,--wrap=realloc'
unit_wrapped = {
  'entry': allocations, 'memjournal': allocations, 'read': allocations, 'watch': '-Wl,--wrap=jobs_await_writer',
  'early_commit': '-Wl,--wrap=rpc_send,--wrap=io_deliver', 'holder': '-Wl,--wrap=rpc_send,--wrap=jobs_look_again',
  'scratch': '-Wl,--wrap=open64,--wrap=posix_fallocate64,--wrap=madvise', 'spill': '-Wl,--wrap=mmap64',
  'archivers': '-Wl,--wrap=inside_entry,--wrap=inside_offset,--wrap=clock_gettime',
  'log_reader': '-Wl,--wrap=inside_entry,--wrap=inside_offset,--wrap=store_agreed',
  'lock_progress': '-Wl,--wrap=rpc_send',
  'work': '-Wl,--wrap=pthread_create,--wrap=uv_loop_size',
  'send': '-Wl,--wrap=peers_connected,--wrap=peers_last_heard_ms,--wrap=peers_alloc,--wrap=peers_send,--wrap=storage_disk_bytes',
}
if cowsql
  unit += {'cowsql': ['driver']}
  unit_wrapped += {'driver': ['-Wl,--wrap=malloc,--wrap=raft_set_snapshot_trailing']}
else
  unit += {'raft': unit['raft'] + ['second_copy']}
endif
foreach layer, names : unit
  foreach name : names
    test(name,
      executable('test_' + name, 'unit' / layer / 'test_' + name + '.c',
        include_directories: root,
        link_with: [dustext, dustraft, dustvfs],
        link_args: unit_wrapped.get(name, []),
        dependencies: [cmocka, sqlite3, raft, libuv, nanomsg, libsodium, threads],
      ),
      suite: 'unit',
      timeout: 900,
    )
  endforeach
endforeach

foreach name : ['findings', 'json']
  test(name,
    executable('test_' + name, 'unit/tools/test_' + name + '.c',
      include_directories: root,
      link_with: [dustdoctor, dustcommon, layers],
      dependencies: [cmocka, sqlite3],
    ),
    suite: 'unit',
    timeout: 300,
  )
endforeach

test('alert',
  executable('test_alert', 'unit/tools/test_alert.c', alert_rules,
    include_directories: root,
    link_with: [dustdoctor, dustcommon, layers],
    dependencies: [cmocka, sqlite3],
  ),
  suite: 'unit',
  timeout: 300,
)

# The linker drops the functions of hand_out.c that the test does not reach, and with them the rest of the command.
test('hand_out',
  executable('test_hand_out', 'unit/tools/test_hand_out.c', '../tools/dust/run/pause/hand_out.c', '../tools/dust/cli/query.c',
    include_directories: root,
    c_args: ['-ffunction-sections', '-fdata-sections'],
    link_args: '-Wl,--gc-sections',
    link_with: [dustcommon, layers],
    dependencies: [cmocka, sqlite3, libsodium, xxhash, raft],
  ),
  suite: 'unit',
)

foreach name : ['stop_signals', 'supervision']
  test(name,
    executable('test_' + name, 'unit/tools/test_' + name + '.c', '../tools/dust/run/' + name + '.c',
      include_directories: root,
      dependencies: cmocka,
    ),
    suite: 'unit',
    timeout: 300,
  )
endforeach

# Each is fuzz/fuzz_NAME.c, run over its corpus and random changes of it; fuzz/run fuzzes with libFuzzer.
fuzz = [
  'address', 'batch', 'bundle', 'channel', 'delta', 'descriptor', 'entry', 'fetch', 'http_url', 'journal', 'key', 'link', 'mark', 'member', 'roster',
  'health_line', 'lock_table', 'snapshot', 'sums', 'termfile', 'wire', 'database_name', 'envelope', 'label', 'listing', 'shape',
  'messages', 'shared_rights',
]
foreach name : fuzz
  test(name,
    executable('fuzz_' + name, 'fuzz/fuzz_' + name + '.c', 'fuzz/replay.c',
      include_directories: root,
      link_with: [dustraft, dustvfs],
      dependencies: [sqlite3, raft, libuv, nanomsg, libsodium, threads],
    ),
    args: [meson.current_source_dir() / 'fuzz' / 'corpus' / name, '--mutations', '20000', '--keep', 'fuzz_' + name + '.input'],
    protocol: 'tap',
    suite: 'fuzz',
    timeout: 300,
  )
endforeach

# The small files of a data directory, including the command's.
test('data_dir',
  executable('fuzz_data_dir', 'fuzz/fuzz_data_dir.c', 'fuzz/replay.c', '../tools/dust/restore/known_archives.c',
    include_directories: root,
    link_with: [dustcommon, dustraft, dustvfs],
    dependencies: [sqlite3, raft, libuv, nanomsg, libsodium, threads],
  ),
  args: [meson.current_source_dir() / 'fuzz' / 'corpus' / 'data_dir', '--mutations', '20000', '--keep', 'fuzz_data_dir.input'],
  protocol: 'tap',
  suite: 'fuzz',
  timeout: 300,
)

# The decoders of settings, with the sources that each needs.
fuzz_settings = {
  'config_file': files('../tools/dust/cli/config_file.c'),
  'data_record': files('../tools/dust/run/data_record.c'),
  'invitation': files('../tools/dust/cli/config_file.c', '../tools/dust/setup/dialog.c', '../tools/dust/setup/invitation.c'),
  'option': option_table,
  'stored_rights': files('../tools/dust/run/files/stored_rights.c'),
}
foreach name, parts : fuzz_settings
  test(name,
    executable('fuzz_' + name, 'fuzz/fuzz_' + name + '.c', 'fuzz/replay.c', parts,
      include_directories: root,
      link_with: [dustcommon, dustraft, dustvfs],
      dependencies: [sqlite3, raft, libuv, nanomsg, libsodium, threads],
    ),
    args: [meson.current_source_dir() / 'fuzz' / 'corpus' / name, '--mutations', '20000', '--keep', 'fuzz_' + name + '.input'],
    protocol: 'tap',
    suite: 'fuzz',
    timeout: 300,
  )
endforeach

# The HTTP server's decoders, with the sources that each needs.
fuzz_http = {'body': ['sql/body', 'sql/parsing', 'util/dates', 'util/json_input', 'util/keywords', 'util/output'],
  'pipeline': ['libsql/pipeline', 'libsql/stream', 'sql/parsing', 'util/json_input', 'util/keywords', 'util/output'],
  'duration': ['util/duration'], 'endpoint': ['util/endpoint'], 'users': ['core/users', 'util/json_input']}
foreach name, parts : http_found ? fuzz_http : {}
  fuzz_sources = ['fuzz/fuzz_' + name + '.c', 'fuzz/replay.c']
  foreach part : parts
    fuzz_sources += '../tools/dust/http/' + part + '.c'
  endforeach
  test(name,
    executable('fuzz_' + name, fuzz_sources, include_directories: root, link_with: dustcommon,
      dependencies: [http_dependencies, libsodium]),
    args: [meson.current_source_dir() / 'fuzz' / 'corpus' / name, '--mutations', '20000', '--keep', 'fuzz_' + name + '.input'],
    protocol: 'tap',
    suite: 'fuzz',
    timeout: 300,
  )
endforeach

if archive_found
  test('s3_settings',
    executable('test_s3_settings', 'unit/archive/test_s3_settings.c',
      include_directories: root,
      link_with: [dustarchive, dustcommon, dustvfs],
      dependencies: [cmocka, archive_dependencies, sqlite3, libsodium, threads],
    ),
    suite: 'unit',
    timeout: 300,
  )
endif

# The archive's decoders, and the command's reader of times.
foreach name : archive_found ? ['archive_log', 'archive_manifest', 'archive_object', 'archive_text'] : []
  test(name,
    executable('fuzz_' + name, 'fuzz/fuzz_' + name + '.c', 'fuzz/replay.c',
      include_directories: root,
      link_with: [dustarchive, dustcommon, dustvfs],
      dependencies: [archive_dependencies, sqlite3, libsodium, xxhash, threads],
    ),
    args: [meson.current_source_dir() / 'fuzz' / 'corpus' / name, '--mutations', '20000', '--keep', 'fuzz_' + name + '.input'],
    protocol: 'tap',
    suite: 'fuzz',
    timeout: 300,
  )
endforeach

# The decoder of row changes. changes/test_decoder.py runs the driver.
decoder = declare_dependency(include_directories: root, link_with: dustchanges, dependencies: [sqlite3, libsodium, threads])
decoder_driver = executable('decoder_driver', 'changes/decoder_driver.c', dependencies: decoder)
undo_driver = executable('undo_driver', 'changes/undo_driver.c', dependencies: [decoder, cc.find_library('m')])
foreach name : ['decoder', 'sorter', 'structure']
  test(name, executable('test_' + name, 'unit/tools/test_' + name + '.c', dependencies: [cmocka, decoder]),
    suite: 'unit',
    timeout: 300,
  )
endforeach
foreach name : ['cursor', 'rows', 'structure', 'virtual_table']
  test(name, executable('fuzz_' + name, 'fuzz/fuzz_' + name + '.c', 'fuzz/replay.c', dependencies: decoder),
    args: [meson.current_source_dir() / 'fuzz' / 'corpus' / name, '--mutations', '20000', '--keep', 'fuzz_' + name + '.input'],
    protocol: 'tap',
    suite: 'fuzz',
    timeout: 300,
  )
endforeach

# A view on a member in memory.
fuzz_sources = ['fuzz/fuzz_view.c', 'fuzz/replay.c']
foreach part : ['block_set', 'caller', 'lockers', 'reads', 'copy', 'descriptors', 'filter', 'descriptor_passing',
  'early_lock', 'stuck',
  'pager_probe', 'rollback_mode', 'seccomp_library', 'transactions', 'versions', 'view', 'wal_index', 'wal_mode', 'wal_updates', 'written']
  fuzz_sources += '../tools/dust/run/view/' + part + '.c'
endforeach
test('view',
  executable('fuzz_view', fuzz_sources, include_directories: root, link_with: [dustcommon, dustraft, dustvfs],
    dependencies: [seccomp_headers, sqlite3, libsodium, threads, cc.find_library('dl')]),
  args: [meson.current_source_dir() / 'fuzz' / 'corpus' / 'view', '--mutations', '5000', '--keep', 'fuzz_view.input'],
  protocol: 'tap',
  suite: 'fuzz',
  timeout: 300,
)

# The guard itself, with its assertions.
guard_sim = executable('guard_sim',
  'sim/guard/copies.c', 'sim/guard/disk.c', 'sim/guard/facts.c', 'sim/guard/guard_sim.c', 'sim/guard/io.c', 'sim/guard/links.c',
  'sim/guard/members.c', 'sim/guard/steps.c', 'sim/guard/world.c', 'sim/jobs.c', '../raft/libraft/guard.c',
  '../raft/libraft/guard_recv.c', '../raft/libraft/guard_split.c', '../raft/libraft/inside.c', cowsql_sources,
  include_directories: root,
  link_with: dustvfs,
  dependencies: [raft, libuv, nanomsg, libsodium, threads],
  override_options: ['b_ndebug=false'],
)

# Whole members on a simulated machine each: what dust stands on is replaced at link time (sim/node_sim.c).
if get_option('b_sanitize') == 'none'
  wrapped = [
    # sim/sched.c
    'pthread_mutex_init', 'pthread_mutex_destroy', 'pthread_mutex_lock', 'pthread_mutex_trylock',
    'pthread_mutex_unlock', 'pthread_cond_init', 'pthread_cond_destroy', 'pthread_cond_signal',
    'pthread_cond_broadcast', 'pthread_cond_wait', 'pthread_cond_timedwait', 'pthread_create', 'pthread_join', 'pthread_detach',
    'wakeup_wait',
    'wakeup_call',
    'pthread_sigmask', 'pthread_atfork', 'atexit', 'clock_gettime', 'nanosleep', 'sched_yield',
    # sim/loop.c
    'work_loop_init', 'work_loop_close', 'uv_run', 'uv_now', 'uv_update_time', 'uv_hrtime', 'uv_walk', 'bell_open', 'bell_listen', 'bell_ring',
    'uv_timer_init', 'uv_timer_start', 'uv_prepare_init', 'uv_prepare_start', 'uv_idle_init', 'uv_idle_start',
    'uv_idle_stop', 'uv_poll_init', 'uv_poll_start', 'uv_poll_stop', 'uv_close', 'uv_is_closing', 'uv_is_active',
    'uv_unref', 'work_queue', 'work_owns',
    # sim/net.c
    'nn_socket', 'nn_close', 'nn_setsockopt', 'nn_getsockopt', 'nn_bind', 'nn_connect', 'nn_shutdown', 'nn_send',
    'nn_recv', 'nn_errno', 'nn_strerror', 'nn_get_statistic', 'nn_allocmsg', 'nn_freemsg',
    'socket_leads_to', 'address_sign_update', 'address_sign_may_be_counted',
    # sim/posix.c
    'open64', 'close', 'read', 'write', 'pread64', 'pwrite64', 'fstat64', 'stat64', 'ftruncate64', 'truncate64',
    'fallocate64', 'posix_fallocate64', 'fsync', 'fdatasync', 'fchmod', 'fcntl64', 'unlink', 'rename', 'mkdir',
    'lstat64', 'fstatat64', 'realpath', 'rmdir', 'access', 'opendir', 'dirfd', 'openat64', 'readdir64', 'rewinddir', 'closedir', 'mmap64',
    # sim/faults.c
    'raft_set_snapshot_threshold', 'raft_set_snapshot_trailing',
    # sim/alone.c
    'service_start', 'attachment_open', 'database_is_abandoned', 'reaper_wake',
    # sim/history.c, which only looks on
    'store_stage', 'store_publish', 'store_agree', 'store_fold_begin', 'seal_begin', 'seal_finish',
    cowsql ? 'cowsql_barrier' : 'raft_barrier', 'node_start', 'storage_put',
    # sim/leases.c
    'read_lease_publish',
    # sim/tenants_history.c
    'store_open',
  ]
  wraps = []
  foreach name : wrapped
    wraps += '-Wl,--wrap=' + name
  endforeach
  # The sources themselves, not the libraries: with their assertions.
  node_sim = executable('node_sim',
    dustvfs_sources, dustraft_sources, dustext_sources,
    'sim/alone.c', 'sim/bootstrap.c', 'sim/cells.c', 'sim/coverage.c', 'sim/statements.c', 'sim/thread_locals.c',
    'sim/churn.c', 'sim/client.c', 'sim/faults.c', 'sim/files.c', 'sim/filevfs.c', 'sim/history.c', 'sim/jobs.c', 'sim/loop.c',
    'sim/locks.c', 'sim/machine.c', 'sim/net.c', 'sim/node_sim.c', 'sim/ondisk.c', 'sim/points.c', 'sim/posix.c', 'sim/sched.c', 'sim/world.c',
    'sim/leases.c', 'sim/tenants.c', 'sim/tenants_history.c', 'sim/waiting.c',
    include_directories: root,
    # Files of the log that are soon full, so that they are used again; all writers are waited for, mostly in vain; and two
    # commits are a row.
    c_args: ['-DLOG_FILE_BYTES=((size_t)256<<10)', '-DLOG_FREE_MAX=2u', '-DLOG_FILES_MIN=2u', '-DPACE_EAGER=INT32_MIN+1',
      '-DROW_LONG=2u', '-DDISTANT_MS=0u', '-DLEASE_MANY_WRITERS=1u', '-DPOINTER_LISTS=1u',
      # Added databases sleep soon, and few stay awake.
      '-DASLEEP_AFTER_MS=200u', '-DOPEN_SPARE=2u',
      # Small transactions count as large, and are moved off the heap.
      '-DSCRATCH_AFTER_BYTES=((size_t)8<<10)', '-DSCRATCH_EXTENT_BYTES=((size_t)64<<10)', '-DSPILL_ENTRY_BYTES=((size_t)2<<10)'],
    link_args: wraps,
    dependencies: [sqlite3, raft, libuv, nanomsg, libsodium, xxhash, threads],
    override_options: ['b_ndebug=false'],
  )

  simulations = {
    'guard': 'guard_sim --ci',
    'node': 'node_sim --ci',
  }
  foreach line : import('fs').read('sim/failed_seeds.txt').strip().split('\n')
    if line != '' and not line.startswith('#')
      simulations += {'-'.join(line.replace('--', '').split()): line}
    endif
  endforeach
  foreach name, command : simulations
    args = command.replace('guard_sim', '').replace('node_sim', '').split()
    test(name, command.startswith('guard_sim') ? guard_sim : node_sim,
      args: args.contains('--ci') ? args : args + ['--jobs', '2'],
      suite: 'sim',
      timeout: 4 * 3600, # tools/check gives them only the processor time that the other tests leave
    )
  endforeach
endif

# A C program that registers dust as an automatic extension and opens plain paths. Where it can, it is one at a fixed address,
# in which functions of libraries have other addresses than in these.
fixed = get_option('b_sanitize') == 'none'
autoext = executable('autoext', 'cluster/autoext.c',
  c_args: fixed ? ['-fno-pie'] : [],
  link_args: fixed ? ['-no-pie'] : [],
  dependencies: [dust, sqlite3, threads],
)

# The network between the members of a cluster, with delays and faults (faults/faults.py).
proxy = executable('faults_proxy', 'faults/proxy.c',
  include_directories: root,
  link_with: layers,
  dependencies: [sqlite3, raft, libuv, nanomsg, libsodium, threads],
)

if get_option('b_sanitize') == 'none'
  # Comes before libc, which a sanitizer wants to do as well.
  shared_library('record', 'crash/record.c', dependencies: [threads, cc.find_library('dl', required: false)])
  # Puts itself between libdust, and what it uses, and what they call.
  shared_library('nth', 'nth/nth.c', dependencies: [threads, cc.find_library('dl', required: false)])
endif

# The disk of a cluster under faults (faults/faults.py).
shared_library('slow_lookups', 'cluster/slow_lookups.c', override_options: ['b_sanitize=none'])
shared_library('faults_preload', 'faults/preload.c', 'faults/log_capture.c', dependencies: [threads], link_args: ['-ldl'],
  override_options: ['b_sanitize=none'])
subdir('unit/tools')
