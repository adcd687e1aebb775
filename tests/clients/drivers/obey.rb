# For test_failed_commit.py: obey.rb DRIVER, where that is ruby or rails.
require 'sqlite3'

if ARGV[0] == 'rails'
  require 'active_record'
  db = ActiveRecord::Base.establish_connection(adapter: 'sqlite3', database: 'app.db', timeout: 30_000).connection
  calls = { 'begin' => :begin_db_transaction, 'commit' => :commit_db_transaction, 'rollback' => :rollback_db_transaction }
else
  db = SQLite3::Database.new('app.db')
  db.busy_timeout = 30_000
  calls = { 'begin' => :transaction, 'commit' => :commit, 'rollback' => :rollback }
end
$stdout.sync = true
$stdin.each_line(chomp: true) do |line|
  calls.key?(line) ? db.send(calls[line]) : db.execute(line)
  puts 'ok'
rescue StandardError => e
  puts "error: #{e.message}"
end
