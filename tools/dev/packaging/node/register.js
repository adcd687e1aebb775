// Loads dust into a tool that opens the database itself: NODE_OPTIONS='--require sqlite-dust/register' drizzle-kit push.
// It reaches node:sqlite, and the better-sqlite3 of the project. Off Linux it does nothing, because no file there is a
// member's.
'use strict';

const { createRequire } = require('node:module');
const path = require('node:path');
const { DatabaseSync } = require('node:sqlite');
const { load } = require('./index.js');

// The driver keeps dust for every database that it opens afterwards.
function loadInto(db) {
  try {
    load(db, { plainOffLinux: true });
  } finally {
    db.close();
  }
}

function findBetterSqlite3(from) {
  try {
    return createRequire(from).resolve('better-sqlite3');
  } catch (error) {
    if (error.code !== 'MODULE_NOT_FOUND') {
      throw error;
    }
    return null;
  }
}

loadInto(new DatabaseSync(':memory:', { allowExtension: true }));
for (const driver of new Set([path.resolve('package.json'), __filename].map(findBetterSqlite3))) {
  if (driver !== null) {
    loadInto(new (require(driver))(':memory:'));
  }
}
