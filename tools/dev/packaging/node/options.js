// The options of load(). dust takes them as URI parameters, but the program's database is open already, and
// better-sqlite3 knows no URIs. So a connection of node:sqlite opens the file with them, which starts or joins the
// member. The program's connection then finds that member running.
'use strict';

const fs = require('node:fs');
const path = require('node:path');
const { pathToFileURL } = require('node:url');

const PARAMETERS = {
  bind: 'bind', advertise: 'advertise', join: 'join', bootstrapExpect: 'bootstrap_expect', joinTimeout: 'join_timeout',
  role: 'role', keyfile: 'keyfile', member: 'member', refetch: 'refetch', consistency: 'consistency',
  statements: 'statements', transactions: 'transactions', speculativeReads: 'speculative_reads',
  splitCommits: 'split_commits', commitTimeout: 'timeout', election: 'election', replaceAfter: 'replace_after',
  idleTimeout: 'idle_timeout', lockTimeout: 'lock_timeout', checkpointAge: 'checkpoint_age', scrubRate: 'scrub_rate',
  scrubInterval: 'scrub_interval',
};
const PER_CONNECTION = ['consistency', 'transactions', 'speculative_reads'];

// SQLite puts this before dust's reason. It suggests a broken installation, but the cause is usually an option.
const SQLITE_PREFIX = /^automatic extension loading failed: /;

function textOf(name, value) {
  const text = typeof value === 'boolean' ? String(Number(value)) : String(value); // a list gets commas
  if (text.includes('\0')) { // SQLite would ignore the rest
    throw new TypeError(`the option ${name} contains a null character: remove it`);
  }
  return text;
}

// Returns plainOffLinux, and a Map of the URI parameters. dust checks their values.
function readOptions(options) {
  const { plainOffLinux = false, ...others } = options;
  if (typeof options !== 'object' || typeof plainOffLinux !== 'boolean') {
    throw new TypeError('load() takes an object of options, in which plainOffLinux is true or false: ' +
      'load(db, { plainOffLinux: true })');
  }
  const parameters = new Map();
  for (const [name, value] of Object.entries(others)) {
    if (!Object.hasOwn(PARAMETERS, name)) {
      throw new TypeError(`load() has no option ${name}. ` +
        `It takes plainOffLinux: true, and ${Object.keys(PARAMETERS).join(', ')}`);
    }
    if (value !== undefined && value !== null) {
      parameters.set(PARAMETERS[name], textOf(name, value));
    }
  }
  if (parameters.get('join') === '') {
    parameters.delete('join');
  }
  return { plainOffLinux, parameters };
}

// The path of the database, or null if it has no file.
function fileOf(db) {
  if (typeof db.location === 'function') {
    return db.location();
  }
  return db.memory ? null : path.resolve(db.name);
}

function openWithParameters(file, parameters, library) {
  const { DatabaseSync } = require('node:sqlite');
  const query = [...parameters].map(([name, value]) => `&${name}=${encodeURIComponent(value)}`).join('');
  using loader = new DatabaseSync(':memory:', { allowExtension: true });
  loader.loadExtension(library);
  try {
    return new DatabaseSync(`${pathToFileURL(file)}?vfs=dust${query}`);
  } catch (error) {
    error.message = error.message.replace(SQLITE_PREFIX, 'dust: ');
    throw error;
  }
}

// A plain file is left alone: when a second copy of SQLite closes it, the process loses the locks of the first.
function isOrBecomesMember(file, parameters) {
  return parameters.has('bind') || parameters.has('join') || parameters.has('member') ||
    Boolean(process.env.DUST_BIND || process.env.DUST_MEMBER) || fs.existsSync(`${file}-dust`);
}

function loadWithParameters(db, parameters, library) {
  const file = parameters.size > 0 ? fileOf(db) : null;
  if (file === null && parameters.has('bind')) {
    throw new TypeError('this is an in-memory or temporary database, which dust cannot replicate: ' +
      'give the path of a file, or leave out bind');
  }
  const needsOpener = file !== null && isOrBecomesMember(file, parameters);
  const opener = needsOpener ? openWithParameters(file, parameters, library) : null;
  try {
    db.loadExtension(library);
  } finally {
    opener?.close();
  }
  for (const name of PER_CONNECTION.filter((each) => parameters.has(each))) {
    db.exec(`PRAGMA dust_${name} = '${parameters.get(name).trim().replaceAll("'", "''")}'`);
  }
}

module.exports = { loadWithParameters, readOptions };
