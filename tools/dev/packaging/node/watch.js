// Looks at a database's state, without a read that would need a majority.
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');
const { isInTransaction, isOpen } = require('./driver.js');
const { ask, isBusy } = require('./failure.js');

const POLL_MS = 10;

// A call can also fail because the member's host process is stalled, or has just exited.
function mayPass(error) {
  return isBusy(error) || error.message.includes('host process');
}

function isReady(db) {
  try {
    return ask(db, "coalesce(dust_status('ready'), dust_status('pid') IS NULL)") !== 0;
  } catch (error) {
    if (mayPass(error)) {
      return false;
    }
    throw error;
  }
}

// A value that every commit changes. A plain file counts the connection's own changes apart.
function versionOf(db, isMember) {
  if (isMember) {
    return ask(db, 'dust_head()');
  }
  return ask(db, "(SELECT data_version FROM pragma_data_version) || ' ' || total_changes()");
}

// Returns undefined if the version cannot be told now.
function lookAt(db, state) {
  if (isInTransaction(db)) {
    return undefined;
  }
  try {
    state.isMember ||= ask(db, "dust_status('id')") !== null;
    return versionOf(db, state.isMember);
  } catch (error) {
    if (mayPass(error)) {
      return undefined;
    }
    throw error;
  }
}

async function* changes(db, timeout, signal) {
  const state = { isMember: false };
  let seen;
  let due = 0;
  while (isOpen(db) && !signal?.aborted) {
    const version = lookAt(db, state);
    if (version !== undefined && (version !== seen || performance.now() >= due)) {
      seen = version;
      yield;
      due = performance.now() + timeout;
    }
    await sleep(POLL_MS);
  }
}

function watch(db, options = {}) {
  const { timeout = Infinity, signal, ...unknown } = options;
  const isValid = typeof timeout === 'number' && timeout >= 0 && (signal === undefined || signal instanceof AbortSignal);
  if (typeof db?.prepare !== 'function' || typeof options !== 'object' || !isValid || Object.keys(unknown).length > 0) {
    throw new TypeError('watch() needs a database, and has two options: watch(db, { timeout: 1000, signal })');
  }
  return changes(db, timeout, signal);
}

module.exports = { isReady, watch };
