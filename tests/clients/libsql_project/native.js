// The package libsql, which is libSQL's client for Rust with the interface of better-sqlite3. It speaks Hrana 3.
import assert from 'node:assert/strict';
import Database from 'libsql';
import { ADD_NOTE, CREATE_NOTES, LIST_NOTES, VALUES, bodies, comparable, login } from './common.js';

const db = new Database(login.url, { authToken: login.authToken });
const other = new Database(login.url, { authToken: login.authToken });
const add = (body) => db.prepare(ADD_NOTE).run(body);
const notes = (on) => bodies(on.prepare(LIST_NOTES).all());

db.defaultSafeIntegers(true);
db.exec(`${CREATE_NOTES}; CREATE TABLE things(id INTEGER PRIMARY KEY, v)`);

// This client does not send named arguments to a server.
for (const [value, type] of VALUES) {
  const { changes, lastInsertRowid: id } = db.prepare('INSERT INTO things(v) VALUES (?)').run([value]);
  const [row] = db.prepare('SELECT v, typeof(v) AS type FROM things WHERE id = ?').all(id);
  assert.deepEqual([changes, comparable(row.v), row.type], [1, value, type]);
}

assert.throws(() => db.exec("BEGIN; INSERT INTO notes VALUES (1, 'lost'); INSERT INTO notes VALUES (1, ''); COMMIT"),
  /UNIQUE/);
add('one');

db.transaction(() => {
  add('two');
  db.exec('SAVEPOINT s');
  add('lost');
  db.exec('ROLLBACK TO s');
  add('three');
  assert.equal(db.inTransaction, true);
  assert.deepEqual([notes(db), notes(other)], [['one', 'two', 'three'], ['one']]);
}).immediate();

assert.throws(db.transaction(() => {
  add('lost');
  add('one');
}), /UNIQUE/);
assert.equal(db.inTransaction, false);
db.close();
other.close();
