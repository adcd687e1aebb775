// @tursodatabase/serverless, which speaks Hrana 3 and keeps one stream for a connection.
import assert from 'node:assert/strict';
import { connect } from '@tursodatabase/serverless';
import { ADD_NOTE, CREATE_NOTES, LIST_NOTES, VALUES, bodies, comparable, login } from './common.js';

const db = connect(login);
const other = connect(login);
const add = (body) => ({ sql: ADD_NOTE, args: [body] });
const notes = async (on) => bodies(await on.all(LIST_NOTES));

db.defaultSafeIntegers(true);
await db.exec(`${CREATE_NOTES}; CREATE TABLE things(id INTEGER PRIMARY KEY, v)`);

const insert = await db.prepare('INSERT INTO things(v) VALUES (?)');
const select = await db.prepare('SELECT v, typeof(v) AS type FROM things WHERE id = :id');
assert.deepEqual([insert.reader, select.columns().map((column) => column.name)], [false, ['v', 'type']]);
for (const [value, type] of VALUES) {
  const { changes, lastInsertRowid: id } = await insert.run([value]);
  const row = await select.get({ id });
  assert.deepEqual([changes, comparable(row.v), row.type], [1, value, type]);
}
assert.equal((await Array.fromAsync(db.iterate('SELECT * FROM things'))).length, VALUES.length);

await assert.rejects(db.batch([add('lost'), add('lost')], 'write'), { code: 'SQLITE_CONSTRAINT', batchIndex: 1 });
const [, listed] = await db.batch([add('one'), LIST_NOTES], 'write');
assert.deepEqual(bodies(listed.rows), ['one']);

await db.transactionAsync(async (tx) => {
  await tx.run(ADD_NOTE, 'two');
  await tx.exec('SAVEPOINT s');
  await tx.run(ADD_NOTE, 'lost');
  await tx.exec('ROLLBACK TO s');
  await tx.run(ADD_NOTE, 'three');
  assert.deepEqual([await notes(tx), await notes(other)], [['one', 'two', 'three'], ['one']]);
}).immediate();

await assert.rejects(db.transaction(async () => {
  await db.run(ADD_NOTE, 'lost');
  assert.equal(db.inTransaction, true);
  await db.run(ADD_NOTE, 'one');
})(), { code: 'SQLITE_CONSTRAINT' });
assert.equal(db.inTransaction, false);
await db.close();
await other.close();
