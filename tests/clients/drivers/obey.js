// For test_failed_commit.py. The driver has no calls of its own for the steps of a transaction.
const db = new (require('better-sqlite3'))('app.db', { timeout: 30000 });

db.loadExtension('libdust');
require('readline').createInterface({ input: process.stdin }).on('line', (line) => {
  try {
    db.exec(line);
    console.log('ok');
  } catch (error) {
    console.log('error:', error.message);
  }
});
