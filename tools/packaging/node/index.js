// dust for Node.js: loads the extension into a database of better-sqlite3 or node:sqlite.
'use strict';

const path = require('node:path');

function getLoadablePath() {
  return path.join(__dirname, 'lib', 'libdust.so');
}

function load(db) {
  if (typeof db?.loadExtension !== 'function') {
    throw new TypeError('load() needs a database that has loadExtension(): ' +
      'one from better-sqlite3, or from node:sqlite in Node.js 22.13 or later');
  }
  try {
    db.loadExtension(getLoadablePath());
  } catch (error) {
    if (error.code === 'ERR_INVALID_STATE' && /extension loading/i.test(error.message)) {
      throw Object.assign(new Error('dust cannot be loaded, because this database does not allow extensions. ' +
        'Open it with new DatabaseSync(path, { allowExtension: true })', { cause: error }), { code: error.code });
    }
    throw error;
  }
}

exports.getLoadablePath = getLoadablePath;
exports.load = load;
