// Named locks: dust_lock() on a member, and a file lock on any other database. No statement waits, because dust does
// that on a thread of its own.
'use strict';

const fs = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { tryFileLock } = require('./file-lock.js');

const PAUSE_MS = 10;
const WAIT_MAX_MS = 86_400_000; // of one dust_lock()
const TRANSACTION_WAIT_MS = 30_000;
const PENDING = -1;

// SQL counts a lock as the connection's. These names let the tasks that share a connection exclude each other.
const claimed = new WeakMap();

class LockTimeoutError extends Error {
  name = 'LockTimeoutError';
  code = 'ERR_DUST_LOCK_TIMEOUT';
}

function isOpen(db) {
  return db.isOpen ?? db.open;
}

function isInTransaction(db) {
  return isOpen(db) && (db.inTransaction ?? db.isTransaction);
}

// Another task's transaction ends soon. If one does not, it is the caller's own.
async function queryOutsideTransaction(db, sql, ...parameters) {
  const until = performance.now() + TRANSACTION_WAIT_MS;
  while (isInTransaction(db)) {
    if (performance.now() >= until) {
      throw Object.assign(new Error('withLock() cannot take or release a lock while its connection is in a ' +
        'transaction. Begin and end transactions inside its function'), { code: 'ERR_DUST_IN_TRANSACTION' });
    }
    await sleep(PAUSE_MS);
  }
  return Object.values(db.prepare(sql).get(...parameters));
}

class Claim {
  #db;
  #name;
  #timeout;
  #until;
  #signal;
  #isClaimed = false;
  #isRequested = false; // from dust
  #fileLock = null;

  constructor(db, name, timeout, signal) {
    this.#db = db;
    this.#name = name;
    this.#timeout = timeout;
    this.#until = performance.now() + timeout;
    this.#signal = signal;
  }

  async take() {
    const names = claimed.get(this.#db) ?? claimed.set(this.#db, new Set()).get(this.#db);
    this.#signal?.throwIfAborted();
    while (names.has(this.#name)) {
      await this.#pauseOrGiveUp();
    }
    names.add(this.#name);
    this.#isClaimed = true;
    try {
      return await this.#takeInCluster();
    } catch (error) {
      const lacksDust = /no such function: dust_lock/.test(error?.message);
      if (!lacksDust && !/is not a member of a cluster/.test(error?.message)) {
        throw error;
      }
      return this.#takeOnMachine(lacksDust);
    }
  }

  async #takeInCluster() {
    for (;;) {
      const ms = Math.ceil(Math.min(Math.max(this.#until - performance.now(), 0), WAIT_MAX_MS));
      const [token] = await queryOutsideTransaction(this.#db, "SELECT dust_lock(?, ?, 'poll')", this.#name, ms);
      this.#isRequested = true;
      if (token === null) {
        await this.#pauseOrGiveUp();
      } else if (Number(token) === PENDING) {
        await this.#pause();
      } else {
        return Number(token);
      }
    }
  }

  async #takeOnMachine(lacksDust) {
    const [, , file] = await queryOutsideTransaction(this.#db, 'PRAGMA database_list');
    if (lacksDust && file !== '' && (fs.existsSync(`${file}-dust`) || 'LIBDUST_RUN_PID' in process.env)) {
      throw new Error(`${file} may be replicated, but this connection has no dust_lock(). Call load(db) first`);
    }
    while ((this.#fileLock = tryFileLock(file, this.#name)) === null) {
      await this.#pauseOrGiveUp();
    }
    return this.#fileLock.token;
  }

  async #pause() {
    await sleep(PAUSE_MS);
    this.#signal?.throwIfAborted();
  }

  async #pauseOrGiveUp() {
    if (performance.now() >= this.#until) {
      throw new LockTimeoutError(`another still holds the lock ${this.#name} after ${this.#timeout} ms`);
    }
    await this.#pause();
  }

  async release() {
    try {
      while (this.#isRequested && isOpen(this.#db)) {
        const [result] = await queryOutsideTransaction(this.#db, "SELECT dust_unlock(?, 'poll')", this.#name);
        if (Number(result) !== PENDING) {
          break;
        }
        await sleep(PAUSE_MS);
      }
    } finally {
      this.#fileLock?.release();
      if (this.#isClaimed) {
        claimed.get(this.#db).delete(this.#name);
      }
    }
  }
}

async function withLock(db, name, body, { timeout = Infinity, signal, ...unknown } = {}) {
  if (typeof db?.prepare !== 'function' || typeof body !== 'function') {
    throw new TypeError('withLock(db, name, fn) needs a database of better-sqlite3 or node:sqlite, and a function');
  }
  if (typeof name !== 'string' || !/^[\w.-]{1,63}$/.test(name)) {
    throw new TypeError("the name of a lock has 1 to 63 letters, digits, '.', '_' or '-'");
  }
  if (typeof timeout !== 'number' || !(timeout >= 0) || Object.keys(unknown).length > 0) {
    throw new TypeError('withLock() has two options: timeout, in milliseconds, and signal');
  }
  const claim = new Claim(db, name, timeout, signal);
  try {
    return await body(await claim.take());
  } finally {
    await claim.release();
  }
}

module.exports = { LockTimeoutError, withLock };
