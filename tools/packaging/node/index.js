// dust for Node.js: loads the extension into a database of better-sqlite3 or node:sqlite.
'use strict';

const { LockTimeoutError, withLock } = require('./lock.js');
const { loadWithParameters, readOptions } = require('./options.js');
const { isOffLinux, usesMusl, packagedFile } = require('./system.js');

function getLoadablePath() {
  return packagedFile(usesMusl() ? 'musl/libdust.so' : 'lib/libdust.so');
}

function load(db, options) {
  if (typeof db?.loadExtension !== 'function') {
    throw new TypeError('load() needs a database that has loadExtension(): ' +
      'one from better-sqlite3 or from node:sqlite');
  }
  // Array.prototype.forEach passes an index as the second argument.
  const { plainOffLinux, parameters } = readOptions(typeof options === 'number' ? {} : options ?? {});
  if (plainOffLinux && isOffLinux()) {
    return false;
  }
  try {
    loadWithParameters(db, parameters, getLoadablePath());
  } catch (error) {
    if (error.code === 'ERR_INVALID_STATE' && /extension loading/i.test(error.message)) {
      throw Object.assign(new Error('dust cannot be loaded, because this database does not allow extensions. ' +
        'Open it with new DatabaseSync(path, { allowExtension: true })', { cause: error }), { code: error.code });
    }
    throw error;
  }
  return true;
}

exports.getLoadablePath = getLoadablePath;
exports.load = load;
exports.LockTimeoutError = LockTimeoutError;
exports.withLock = withLock;
