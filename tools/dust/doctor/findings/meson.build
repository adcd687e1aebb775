# The checks that `dust doctor`, the console and the log share.
dustdoctor = static_library('dustdoctor',
  'cluster_findings.c', 'difference_findings.c', 'exam.c', 'failover_findings.c', 'finding_list.c', 'findings.c', 'local_findings.c',
  'member_findings.c', 'program_findings.c', 'protection.c', 'reach_findings.c', 'refusal_texts.c', 'remedy.c',
  'retired_member.c', 'service_findings.c', 'silent_findings.c', 'sync_findings.c',
  include_directories: root,
  dependencies: [sqlite3_headers, raft.partial_dependency(includes: true), libsodium],
  gnu_symbol_visibility: 'hidden',
  pic: true,
)
