// A named lock for a database that is not replicated. It excludes the other processes of this machine.
//
// It is SQLite's own lock on a small database beside the file, so it works wherever SQLite does, and ends with its
// process. The Python package uses the same file. That file is never deleted, because a process may just have opened it.
'use strict';

const SQLITE_BUSY = 5;
const READERS_MS = 10000; // those who try to take the lock hold a read lock for a moment

// Returns the token, which counts the grants, and a function that releases the lock. Or null if another holds it.
function tryFileLock(database, name) {
  const { DatabaseSync } = require('node:sqlite');
  const db = new DatabaseSync(database === '' ? ':memory:' : `${database}-${name}.lock`);
  try {
    db.exec('BEGIN IMMEDIATE');
    db.exec(`PRAGMA busy_timeout = ${READERS_MS}`);
    db.exec('PRAGMA locking_mode = EXCLUSIVE'); // so the commit keeps the lock
    const token = db.prepare('PRAGMA user_version').get().user_version + 1;
    db.exec(`PRAGMA user_version = ${token}; COMMIT`);
    return { token, release: () => db.close() };
  } catch (error) {
    db.close();
    if ((error.errcode & 0xff) !== SQLITE_BUSY) {
      throw error;
    }
    return null;
  }
}

module.exports = { tryFileLock };
