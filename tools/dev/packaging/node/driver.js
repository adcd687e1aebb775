// Wraps the methods of better-sqlite3 or node:sqlite that run SQL. Once dust is loaded, every database of the driver
// has it, so the wrappers go on the driver's prototypes. They do three things:
//   - An error gets its cause.
//   - A write that returns rows runs to its end before the first row is given out. Only its last step reports a failed
//     commit, and get() and an abandoned iterate() would not look at that.
//   - While a transaction's async function waits, other tasks cannot use its connection. Their statements would become
//     part of that transaction, and could be rolled back after they had returned.
'use strict';

const { AsyncLocalStorage } = require('node:async_hooks');
const { judge } = require('./failure.js');

const RETURNING = /\bRETURNING\b/i;

const wrapped = new WeakSet(); // prototypes
const prepared = new WeakMap(); // of node:sqlite, whose statements know neither their database nor whether they write
const owners = new WeakMap(); // database -> the attempt that has a transaction open on it
const attempts = new AsyncLocalStorage(); // those that the running code is part of

function isInTransaction(db) {
  return db.inTransaction ?? db.isTransaction;
}

function isOpen(db) {
  return db.isOpen ?? db.open;
}

function isOwnedByCaller(db) {
  return attempts.getStore()?.includes(owners.get(db)) ?? false;
}

function isOwnedByOther(db) {
  return owners.has(db) && !isOwnedByCaller(db);
}

// Runs `body`, which alone may use the connection until its promise has settled.
async function own(db, body) {
  const attempt = Symbol('attempt');
  owners.set(db, attempt);
  try {
    return await attempts.run([...attempts.getStore() ?? [], attempt], body);
  } finally {
    owners.delete(db);
  }
}

function explained(db, action) {
  try {
    return action();
  } catch (error) {
    judge(db, error);
    throw error;
  }
}

function guarded(db, action) {
  if (db === undefined) {
    return action();
  }
  if (isOwnedByOther(db)) {
    throw Object.assign(new Error('the function of a transaction() on this connection is waiting for something. ' +
      'Await only queries in it, or give it a connection of its own'), { code: 'ERR_DUST_IN_TRANSACTION' });
  }
  return explained(db, action);
}

function databaseOf(statement) {
  return statement.database ?? statement.db ?? prepared.get(statement)?.db;
}

// A tag store of node:sqlite has a statement's methods, and gets the text as their first argument.
function writesAndReturnsRows(statement, [text]) {
  if (statement.db !== undefined) {
    return Array.isArray(text) && RETURNING.test(text.join(' '));
  }
  return statement.reader === undefined ? prepared.get(statement)?.mayWrite : statement.reader && !statement.readonly;
}

function explainSteps(db, iterator) {
  // better-sqlite3 freezes its iterators, so this is a new one.
  return Object.assign(Object.create(Iterator.prototype), iterator, {
    next: () => guarded(db, () => iterator.next()),
    return: () => iterator.return(),
  });
}

function wrapStatements(prototype) {
  const { run, all, get, iterate } = prototype;
  Object.assign(prototype, {
    run(...parameters) {
      return guarded(databaseOf(this), () => run.apply(this, parameters));
    },
    all(...parameters) {
      return guarded(databaseOf(this), () => all.apply(this, parameters));
    },
    get(...parameters) {
      if (writesAndReturnsRows(this, parameters)) {
        return this.all(...parameters)[0];
      }
      return guarded(databaseOf(this), () => get.apply(this, parameters));
    },
    iterate(...parameters) {
      if (writesAndReturnsRows(this, parameters)) {
        return this.all(...parameters).values();
      }
      const db = databaseOf(this);
      return explainSteps(db, guarded(db, () => iterate.apply(this, parameters)));
    },
  });
}

function wrapDatabases(prototype) {
  const { exec, prepare } = prototype;
  Object.assign(prototype, {
    exec(...parameters) {
      return guarded(this, () => exec.apply(this, parameters));
    },
    prepare(...parameters) {
      const statement = explained(this, () => prepare.apply(this, parameters));
      if (statement.database === undefined) {
        prepared.set(statement, { db: this, mayWrite: RETURNING.test(statement.sourceSQL) });
      }
      return statement;
    },
  });
}

// The driver's own prototype, also if the program has made a subclass.
function basePrototype(db) {
  let prototype = Object.getPrototypeOf(db);
  while (prototype !== null && !Object.hasOwn(prototype, 'loadExtension')) {
    prototype = Object.getPrototypeOf(prototype);
  }
  return prototype;
}

// Does nothing for another driver than the two.
function wrapDriver(db) {
  const prototype = basePrototype(db);
  if (prototype === null || wrapped.has(prototype) || typeof isInTransaction(db) !== 'boolean') {
    return;
  }
  const statementPrototype = Object.getPrototypeOf(db.prepare('SELECT 1'));
  wrapped.add(prototype);
  wrapDatabases(prototype);
  if (db.createTagStore !== undefined) {
    wrapStatements(Object.getPrototypeOf(db.createTagStore()));
  }
  if (!wrapped.has(statementPrototype)) {
    wrapped.add(statementPrototype);
    wrapStatements(statementPrototype);
  }
}

module.exports = { isInTransaction, isOpen, isOwnedByCaller, own, wrapDriver };
