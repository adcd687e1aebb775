// dust for Node.js: loads the extension into a database of better-sqlite3 or node:sqlite.
'use strict';

const { isOffLinux, usesMusl, packagedFile } = require('./system.js');

function getLoadablePath() {
  return packagedFile(usesMusl() ? 'musl/libdust.so' : 'lib/libdust.so');
}

function isPlain(options) {
  const { plainOffLinux = false, ...unknown } = options;
  if (typeof options !== 'object' || typeof plainOffLinux !== 'boolean' || Object.keys(unknown).length > 0) {
    throw new TypeError('load() has one option, which is true or false: load(db, { plainOffLinux: true })');
  }
  return plainOffLinux && isOffLinux();
}

function load(db, options) {
  if (typeof db?.loadExtension !== 'function') {
    throw new TypeError('load() needs a database that has loadExtension(): ' +
      'one from better-sqlite3 or from node:sqlite');
  }
  // Array.prototype.forEach passes an index as the second argument.
  if (isPlain(typeof options === 'number' ? {} : options ?? {})) {
    return false;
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
  return true;
}

exports.getLoadablePath = getLoadablePath;
exports.load = load;
