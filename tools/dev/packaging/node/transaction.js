// Runs a function in a write transaction, until that has committed once or cannot.
//
//   queued on its connection ──▶ waiting for the write lock ──▶ running ──COMMIT returns──▶ committed
//   running ──an error that may pass──▶ queued again
//   running ──the outcome is unknown──▶ asking ──committed──▶ committed
//                                              ──aborted──▶ queued again
//
// Invariants
//   - The function runs again only if the library says that nothing of its earlier runs can commit.
//   - No wait for the write lock or for an outcome blocks the event loop. Statements and the commit do.
//   - One attempt at a time uses a connection, in the order of the calls.
//
// Failure cases
//   - The time is up, or the member is cut off, before a commit was sent: NotCommittedError.
//   - The time is up while asking, or the member cannot tell: UnknownOutcomeError.
//   - Any other error rolls back, and is passed on.
'use strict';

const { setImmediate, setTimeout: sleep } = require('node:timers/promises');
const { isInTransaction, isOpen, isOwnedByCaller, own, wrapDriver } = require('./driver.js');
const { NotCommittedError, UnknownOutcomeError, ask, isSqliteError, judge, sqliteErrorIn } = require('./failure.js');

const TIMEOUT_MS = 30_000;
const TIMEOUT_MAX_MS = 2 ** 31 - 1; // of a timer
const FIRST_WAIT_MS = 2; // for a lock that nobody is using
const POLL_MAX_MS = 8; // other writers wait while the lock lies unused
const PAUSE_MAX_MS = 100;

const ENDED_EARLY = 'the function of a transaction() must not commit or roll back, ' +
  'so some of its statements may be stored';

const queues = new WeakMap(); // database -> a promise that the last attempt in its queue has ended

function pauseMs(round, maxMs) {
  return Math.min(2 ** round, maxMs);
}

// Runs `body` after those that came first. Throws what `late` returns if the deadline comes before that.
async function inOrder(db, deadline, late, body) {
  const previous = queues.get(db);
  const ended = Promise.withResolvers();
  const expired = Promise.withResolvers();
  const leftMs = Math.max(deadline - performance.now(), 0);
  const timer = setTimeout(() => expired.reject(late()), Math.min(leftMs, TIMEOUT_MAX_MS));
  queues.set(db, Promise.all([previous, ended.promise]).then(() => {}));
  try {
    await Promise.race([previous, expired.promise]);
    clearTimeout(timer);
    return await body();
  } finally {
    clearTimeout(timer);
    ended.resolve();
  }
}

// Returns 1 with the write lock, 0 with a place in its queue, and null if the database has no queue.
function reserve(db, waitMs) {
  if (isInTransaction(db)) {
    throw new Error('transaction() cannot begin, because another transaction is open on this connection');
  }
  try {
    return ask(db, 'dust_reserve(?)', waitMs);
  } catch (error) {
    throw isSqliteError(error) ? new NotCommittedError(error.message, error) : error;
  }
}

// Resolves in a task of its own, when no other promise is about to continue. So a function that awaits only queries
// runs to its end before any other code.
async function awaitWriteLock(db, deadline) {
  await setImmediate();
  for (let round = 0; ; round++) {
    const answer = reserve(db, round === 0 ? FIRST_WAIT_MS : 0);
    if (answer !== 0) {
      return answer === 1;
    }
    if (performance.now() >= deadline) {
      throw new NotCommittedError(reserve(db, null));
    }
    await sleep(pauseMs(round, POLL_MAX_MS));
  }
}

// Without the write lock in hand, the driver's busy timeout would block the event loop.
function begin(db, hasLock) {
  if (hasLock) {
    db.exec('BEGIN IMMEDIATE');
    return;
  }
  const [timeoutMs] = Object.values(db.prepare('PRAGMA busy_timeout').get());
  db.exec('PRAGMA busy_timeout = 0');
  try {
    db.exec('BEGIN IMMEDIATE');
  } finally {
    db.exec(`PRAGMA busy_timeout = ${timeoutMs}`);
  }
}

function rollBack(db) {
  if (isOpen(db) && isInTransaction(db)) {
    db.exec('ROLLBACK');
  }
}

// Returns the function's value, and any error after which the transaction may be repeated or may have committed.
async function attempt(db, body, hasLock) {
  let value;
  let hasBegun = false;
  let isCommitting = false;
  try {
    begin(db, hasLock);
    hasBegun = true;
    value = body(db);
    if (typeof value?.then === 'function') {
      value = await value;
    }
    if (!isInTransaction(db)) {
      throw new Error(ENDED_EARLY);
    }
    isCommitting = true;
    db.exec('COMMIT');
    return { value };
  } catch (thrown) {
    const error = sqliteErrorIn(thrown);
    const failure = judge(db, error);

    // On a plain file, no library counts the commits that would forbid a second run.
    if (failure.repeat && !hasLock && hasBegun && !isCommitting && !isInTransaction(db)) {
      throw new Error(ENDED_EARLY, { cause: thrown });
    }
    rollBack(db);
    if (failure.repeat || (isCommitting && failure.id !== '')) {
      return { value, error, failure };
    }
    throw thrown;
  }
}

// dust_outcome() would block for seconds without a majority.
function askOutcome(db, { id, after }) {
  try {
    return ask(db, "iif(dust_status('cut_off') IS NULL, dust_outcome(?, ?), 'pending')", id, after);
  } catch (error) {
    return isSqliteError(error) ? 'pending' : 'unknown'; // such as a change of the host process
  }
}

async function hasCommitted(db, deadline, failure, error) {
  const unknown = () => new UnknownOutcomeError(failure, error);
  for (;;) {
    const outcome = await inOrder(db, deadline, unknown, () => askOutcome(db, failure));
    if (outcome === 'agreed' || outcome === 'void') {
      return outcome === 'agreed';
    }
    if (outcome !== 'pending' || performance.now() >= deadline) {
      throw unknown();
    }
    await sleep(PAUSE_MAX_MS);
  }
}

function checkArguments(db, body, options) {
  const { timeout = TIMEOUT_MS, ...unknown } = options;
  if (typeof db?.prepare !== 'function' || typeof isInTransaction(db) !== 'boolean' || typeof body !== 'function') {
    throw new TypeError('transaction() needs a database of better-sqlite3 or node:sqlite, and a function');
  }
  if (typeof options !== 'object' || typeof timeout !== 'number' || !(timeout >= 0) || Object.keys(unknown).length > 0) {
    throw new TypeError('transaction() has one option, in milliseconds: transaction(db, fn, { timeout: 30000 })');
  }
  if (isOwnedByCaller(db)) {
    throw new Error('transaction() cannot be nested on one connection. Use a savepoint');
  }
  return timeout;
}

async function transaction(db, body, options = {}) {
  const deadline = performance.now() + checkArguments(db, body, options);
  const late = () => new NotCommittedError('timed out behind other transactions on this connection');
  wrapDriver(db);
  for (let round = 0; ; round++) {
    const { value, error, failure } = await inOrder(db, deadline, late, async () => {
      const hasLock = await awaitWriteLock(db, deadline);
      return own(db, () => attempt(db, body, hasLock));
    });
    if (error === undefined || (!failure.repeat && await hasCommitted(db, deadline, failure, error))) {
      return value;
    }
    if (performance.now() >= deadline) {
      throw new NotCommittedError(failure.repeat ? error.message : 'it was aborted, and the time is up', error);
    }
    await sleep(pauseMs(round, PAUSE_MAX_MS));
  }
}

module.exports = { transaction };
