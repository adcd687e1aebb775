// The package's errors, and what the library says about a driver's.
'use strict';

const SQLITE_BUSY = 5;

class NotCommittedError extends Error {
  name = 'NotCommittedError';
  code = 'ERR_DUST_NOT_COMMITTED';

  constructor(reason, cause) {
    super(`the transaction was not committed: ${reason}`, cause && { cause });
  }
}

class UnknownOutcomeError extends Error {
  name = 'UnknownOutcomeError';
  code = 'ERR_DUST_UNKNOWN_OUTCOME';

  constructor({ id, after }, cause) {
    super(`the transaction may or may not have committed, so do not repeat it blindly. ${cause.message}`, { cause });
    this.id = id;
    this.after = after;
  }
}

function isSqliteError(error) {
  return typeof error?.code === 'string' && /^(ERR_)?SQLITE_/.test(error.code);
}

function isBusy(error) {
  return isSqliteError(error) && (error.code.startsWith('SQLITE_BUSY') || (error.errcode & 0xff) === SQLITE_BUSY);
}

// ORMs wrap the driver's error in one of their own.
function sqliteErrorIn(error) {
  const seen = new Set();
  for (let inner = error; inner && !seen.has(inner); inner = inner.cause) {
    if (inner instanceof NotCommittedError || inner instanceof UnknownOutcomeError) {
      return undefined; // another connection's transaction has had its attempts
    }
    if (isSqliteError(inner)) {
      return inner;
    }
    seen.add(inner);
  }
  return undefined;
}

// The first value of a query that calls dust's functions. Null without dust.
function ask(db, expression, ...parameters) {
  let statement;
  try {
    statement = db.prepare(`SELECT ${expression} AS value`);
  } catch (error) {
    if (isSqliteError(error) && error.message.startsWith('no such function: dust_')) {
      return null;
    }
    throw error;
  }
  const [value] = Object.values(statement.get(...parameters));
  return typeof value === 'bigint' ? Number(value) : value;
}

let isJudging = false;

// The answer of dust_failure() for an error that the connection has just thrown. Adds the cause to the error's message.
function judge(db, error) {
  const failure = { cause: '', repeat: false, id: '', after: 0 };
  if (isJudging || !isSqliteError(error)) {
    return failure;
  }
  isJudging = true;
  try {
    const answer = ask(db, 'dust_failure(?)', error.message);
    Object.assign(failure, answer === null ? { repeat: isBusy(error) } : JSON.parse(answer));
  } catch {
    return failure; // the program needs the first error, and what cannot be judged is not repeated
  } finally {
    isJudging = false;
  }
  if (!error.message.includes(failure.cause)) {
    const message = `${error.message}: ${failure.cause}`;
    error.stack = error.stack?.replace(error.message, () => message);
    error.message = message;
  }
  return failure;
}

module.exports = { NotCommittedError, UnknownOutcomeError, ask, isBusy, isSqliteError, judge, sqliteErrorIn };
