// dust for Node.js: loads the extension into a database of better-sqlite3 or node:sqlite.
'use strict';

const { wrapDriver } = require('./driver.js');
const { NotCommittedError, UnknownOutcomeError } = require('./failure.js');
const { LockTimeoutError, withLock } = require('./lock.js');
const { loadWithParameters, readOptions } = require('./options.js');
const { isOffLinux, usesMusl, packagedFile } = require('./system.js');
const { transaction } = require('./transaction.js');
const { isReady, watch } = require('./watch.js');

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
    wrapDriver(db);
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
  wrapDriver(db);
  return true;
}

exports.NotCommittedError = NotCommittedError;
exports.UnknownOutcomeError = UnknownOutcomeError;
exports.getLoadablePath = getLoadablePath;
exports.isReady = isReady;
exports.load = load;
exports.transaction = transaction;
exports.watch = watch;
exports.LockTimeoutError = LockTimeoutError;
exports.withLock = withLock;
